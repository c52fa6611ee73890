namespace DivCo.Cluster.Devices;

/// <summary>The devices that one trial holds. No other trial gets them until it gives them back, or stops asking for them.</summary>
/// <param name="Token">
/// Number that increases whenever devices are added to a lease. If two leases contain the same device, the lease with the higher token is valid.
/// </param>
/// <param name="Devices">One device for each worker, oldest first.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Lease(string TrialId, long Token, IReadOnlyList<Device> Devices)
{
    private static readonly TimeSpan _shortestStart = TimeSpan.FromSeconds(1);

    /// <summary>A longer start counts as this long, so that a trial that hangs isn't protected for ever.</summary>
    private static readonly TimeSpan _longestStart = TimeSpan.FromMinutes(10);

    /// <summary>The lease's first token.</summary>
    public long First { get; init; } = Token;

    /// <summary>The trial's latest request. A pool that has restarted goes by it until the trial asks again.</summary>
    public DeviceRequest Request { get; init; } = new(TrialId, Devices.Count);

    /// <summary>The further devices of workers with several threads.</summary>
    public IReadOnlyList<LeasedCore> Cores { get; init; } = [];

    /// <summary>True if no other trial has devices on the servers of this lease, because its trial must run alone.</summary>
    public bool IsExclusive { get; init; }

    public DateTimeOffset Since { get; init; }

    /// <summary>Null while the trial is starting.</summary>
    public DateTimeOffset? TrainsSince { get; init; }

    /// <summary>Returns the hardware class that all devices of the lease have for its trial.</summary>
    public string GetClass() => Devices[0].GetClass(Request.Runtime);

    /// <summary>Returns the ids of all devices that no other trial may get.</summary>
    public IEnumerable<string> ListHeld() => Devices.Select(device => device.Id).Concat(Cores.Select(core => core.Id));

    /// <summary>Returns the ids of one worker's devices.</summary>
    public IEnumerable<string> ListHeld(Device worker) =>
        Cores.Where(core => core.WorkerId == worker.Id).Select(core => core.Id).Prepend(worker.Id);

    /// <summary>Returns true for every token that this lease has had, because the trial might not know the newest token yet.</summary>
    public bool IsHeldBy(long token) => token >= First && token <= Token;

    /// <summary>Returns true if another lease has the same token, and the same devices in the same processes.</summary>
    internal bool HasSameDevices(Lease? other) => Token == other?.Token && Devices.SequenceEqual(other.Devices);

    /// <summary>Returns how long the trial's start took, or has taken so far.</summary>
    internal TimeSpan MeasureStart(DateTimeOffset now) =>
        TimeSpan.FromTicks(Math.Clamp(((TrainsSince ?? now) - Since).Ticks, _shortestStart.Ticks, _longestStart.Ticks));

    /// <summary>Returns when the trial will have trained so many times as long as its start took.</summary>
    internal DateTimeOffset FindPayoff(int starts)
    {
        var trainsSince = TrainsSince ?? Since + _longestStart;
        return trainsSince + (starts * MeasureStart(trainsSince));
    }

    /// <summary>Returns the lease with the devices that an assignment adds. Only its trial removes devices, once it has left them.</summary>
    /// <param name="nextToken">A token that no lease has had.</param>
    internal Lease Follow(Assignment assignment, long nextToken, DateTimeOffset now)
    {
        var request = assignment.Request;

        // After the clock was set back, a start in the future would protect the trial until then.
        var lead = TimeSpan.FromTicks(Math.Max(0, ((TrainsSince ?? Since) - now).Ticks));
        var next = this with
        {
            Request = request,
            Since = Since - lead,
            TrainsSince = (TrainsSince - lead) ?? (request.IsTraining ? now : null),
            IsExclusive = request.MustRunAlone && (IsExclusive || assignment.PauseReason is null),
        };
        if (!assignment.Held.All(Devices.Contains))
        {
            // A restarted silo announces its devices with the same ids, but a new incarnation.
            var present = assignment.Held.ToDictionary(device => device.Id);
            next = next with { Devices = [.. Devices.Select(device => present.GetValueOrDefault(device.Id, device))] };
        }

        if (assignment.Added.Count == 0 && next.IsExclusive == IsExclusive)
        {
            return next;
        }

        var cores =
            from worker in assignment.Added
            from core in worker.Skip(1)
            select new LeasedCore(core.Id, worker[0].Id);
        return next with
        {
            Token = nextToken,
            Devices = [.. next.Devices, .. assignment.Added.Select(worker => worker[0])],
            Cores = [.. Cores, .. cores],
        };
    }

    internal Lease Remove(IReadOnlyCollection<string> workerIds) =>
        this with
        {
            Devices = [.. Devices.Where(device => !workerIds.Contains(device.Id))],
            Cores = [.. Cores.Where(core => !workerIds.Contains(core.WorkerId))],
        };
}

/// <summary>A CPU device that leaves its core to a worker on another device of its silo.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeasedCore(string Id, string WorkerId);
