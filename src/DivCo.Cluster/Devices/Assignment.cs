namespace DivCo.Cluster.Devices;

/// <summary>The decision of the <see cref="Scheduler"/> about one trial.</summary>
internal sealed record Assignment(DeviceRequest Request)
{
    /// <summary>The trial's place in the queue of all running and waiting trials. Places begin at 1, and may have gaps. It's 0 if free devices wouldn't help the trial.</summary>
    public int Place { get; init; }

    /// <summary>The leased devices that the trial can still use, as their silos announce them now.</summary>
    public IReadOnlyList<Device> Held { get; init; } = [];

    /// <summary>The devices of each new worker. No other trial holds them any more.</summary>
    public IReadOnlyList<Device[]> Added { get; init; } = [];

    /// <summary>Ids of the devices that the trial gives back, while it trains on with the others.</summary>
    public IReadOnlyList<string> Surplus { get; init; } = [];

    /// <summary>A trial that gets some of the surplus. Null if there is none.</summary>
    public string? SurplusTaker { get; init; }

    /// <summary>The reason why the trial must save a checkpoint and give back all its devices. Null if it needn't.</summary>
    public string? PauseReason { get; init; }

    /// <summary>True if the pause is for another trial or for a limit. False if the trial moves to other devices.</summary>
    public bool IsPreempted { get; init; }

    /// <summary>Null if the trial has its fewest workers.</summary>
    public DeviceWait? Wait { get; init; }

    /// <summary>True if the trial can't train until it gets devices. A trial that only waits to grow doesn't count.</summary>
    public bool IsWaiting => Wait is not null && Held.Count < Request.Min;

    /// <summary>True if the trial would use more workers than it has after this turn.</summary>
    public bool CanGrow => Held.Count + Added.Count - Surplus.Count < Request.Max;

    /// <summary>Null if the trial has no devices.</summary>
    public string? Group => Held.Concat(Added.Select(worker => worker[0])).FirstOrDefault()?.Group;
}
