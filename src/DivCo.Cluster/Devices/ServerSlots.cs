namespace DivCo.Cluster.Devices;

/// <summary>A server in a <see cref="DeviceMap"/>. It remembers its offers until one of its slots changes.</summary>
internal sealed class ServerSlots
{
    private readonly Dictionary<DeviceFit, List<Offer>> _offers = [];

    public ServerSlots(IGrouping<string, Device> devices)
    {
        Name = devices.Key;
        Slots = [.. devices.Select(device => new Slot(device, this))];
    }

    public string Name { get; }

    public List<Slot> Slots { get; }

    public bool StopsWhenIdle => Slots[0].Device.StopsWhenIdle;

    public int CountUsed() => Slots.Count(slot => !slot.IsOpen || slot.Holder is not null);

    /// <summary>Returns the open seats of each hardware class that suits a trial, the cheapest first.</summary>
    public List<Offer> ListOffers(DeviceFit fit)
    {
        if (!_offers.TryGetValue(fit, out var offers))
        {
            offers = CreateOffers(fit);
            _offers[fit] = offers;
        }

        return offers;
    }

    public void ForgetOffers() => _offers.Clear();

    private List<Offer> CreateOffers(DeviceFit fit)
    {
        var request = fit.Request;
        var open = Slots.FindAll(slot => slot.IsOpen);
        if (open.Count == 0 || (request.MustRunAlone && open.Count < Slots.Count))
        {
            return [];
        }

        return open.Where(slot => fit.Allows(slot.Device))
            .OrderBy(GetCost)
            .GroupBy(slot => slot.Device.GetPartition(request.Runtime))
            .Where(slots => slots.Count() >= request.Threads)
            .Select(slots => new Offer(slots.Key, [.. FormSeats(slots)]))
            .ToList();

        Cost GetCost(Slot slot) => slot.GetCost(request.Priority);

        IEnumerable<Seat> FormSeats(IEnumerable<Slot> slots) =>
            from cores in slots.Chunk(request.Threads)
            where cores.Length == request.Threads
            select new Seat(cores, request.MustRunAlone ? Slots.Max(GetCost) : GetCost(cores[^1]));
    }
}

/// <summary>A device in a <see cref="DeviceMap"/>.</summary>
internal sealed class Slot(Device device, ServerSlots server)
{
    private bool _isReserved;

    public Device Device => device;

    public ServerSlots Server => server;

    /// <summary>The trial that has the device now. Null if it's free.</summary>
    public Contender? Holder { get; set; }

    /// <summary>The index of the holder's worker that has the device.</summary>
    public int Worker { get; set; }

    /// <summary>True if the holder can't train without the device.</summary>
    public bool IsNeeded { get; set; }

    /// <summary>The trial that should have the device. Null if none has got it yet.</summary>
    public Contender? Taker { get; private set; }

    public bool IsOpen => Taker is null && !_isReserved;

    /// <summary>Among free GPUs, those that other programs use come last. Each GPU gets one trial before any gets a second.</summary>
    public Cost GetCost(int priority) =>
        Holder?.GetCost(this, priority) ?? new(Price.Free, device.TakenBytes + device.PlaceOnGpu);

    public void GiveTo(Contender? taker)
    {
        Taker = taker;
        server.ForgetOffers();
    }

    public void Reserve()
    {
        _isReserved = true;
        server.ForgetOffers();
    }
}
