namespace DivCo.Cluster.Devices;

/// <summary>The harm that it does to take a device, from least to most.</summary>
internal enum Price
{
    Free,

    /// <summary>Its holder pauses anyway, or is a range whose claim for it is behind all running trials.</summary>
    Spare,

    /// <summary>Its holder must pause, or shrink.</summary>
    Pause,

    /// <summary>Its holder must first train for long enough to pay for its start.</summary>
    RecentStart,
}

/// <param name="Rank">Orders the devices of one price. The lowest is taken first.</param>
internal readonly record struct Cost(Price Price, long Rank) : IComparable<Cost>
{
    public int CompareTo(Cost other) => Price == other.Price ? Rank.CompareTo(other.Rank) : Price - other.Price;
}

/// <summary>The devices of one worker. With several threads, it runs on the first, and the others stay idle to leave it their cores.</summary>
internal sealed record Seat(Slot[] Slots, Cost Cost = default)
{
    public Device Device => Slots[0].Device;

    public ServerSlots Server => Slots[0].Server;

    /// <summary>True if the worker can't save its state, because the results folder hangs. It must hand the state to another seat.</summary>
    public bool IsStranded => Device.Cordon?.Cause == CordonCause.Folder;

    public Contender? FindTaker() => Array.Find(Slots, slot => slot.Taker is not null)?.Taker;
}

/// <summary>Seats of one partition that a trial could get. There is at least one.</summary>
internal sealed class Offer(Partition partition, List<Seat> seats)
{
    public Partition Partition => partition;

    public List<Seat> Seats => seats;

    /// <summary>The server of the first seat.</summary>
    public ServerSlots Server { get; } = seats[0].Server;

    public Price Price { get; } = seats.Max(seat => seat.Cost).Price;

    public int FreeSeats { get; } = seats.Count(seat => seat.Cost.Price == Price.Free);
}
