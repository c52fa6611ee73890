using DivCo.Engine.Training;

namespace DivCo.Cluster.Devices;

/// <summary>The metrics of the pool: the devices and who has them, the queue, and the demand of each group.</summary>
/// <param name="groupSizes">The value of <c>--group-sizes</c>.</param>
internal sealed class PoolGauges(LiveGauges live, string? groupSizes = null)
{
    /// <summary>Number of waiting trials that get their own series.</summary>
    public const int NamedWaiting = 50;

    private const string Source = "device pool";

    private readonly GrainGauge _waitingForDevices = CreateWaitingGauge("devices");
    private readonly GrainGauge _heldBack = CreateWaitingGauge("limit");
    private readonly Dictionary<string, GroupGauges> _groups = [];

    public void Set(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        List<Assignment> assignments,
        IReadOnlyList<WaitingTrial> firstWaiting
    )
    {
        var waiting = assignments.FindAll(trial => trial.IsWaiting);
        var eligible = waiting.Count(trial => trial.Wait!.Cause != WaitCause.Limit);
        _waitingForDevices.Set(eligible);
        _heldBack.Set(waiting.Count - eligible);

        var devices = announced.CountBy(device => device.Group).ToDictionary();
        var free = state.FindFree(announced).Where(device => device.Cordon is null).ToLookup(device => device.Group);
        var cordoned = announced.Where(device => device.Cordon is not null).ToLookup(device => device.Group);
        var demand = new WorkerGroups(announced, groupSizes).CountDemand(assignments, state.Quotas);
        foreach (var group in demand.Keys.Except(_groups.Keys).ToList())
        {
            _groups[group] = new GroupGauges(group);
        }

        foreach (var (group, gauges) in _groups)
        {
            gauges.Free.Set(free[group].Count());
            gauges.Cordoned.Set(cordoned[group].Count());
            gauges.Leased.Set(devices.GetValueOrDefault(group) - free[group].Count() - cordoned[group].Count());

            // Autoscalers read this metric. They count all running servers, so they must replace the cordoned devices.
            var wanted = demand.GetValueOrDefault(group);
            gauges.Wanted.Set(wanted == 0 ? 0 : wanted + cordoned[group].Count());
        }

        live.Set(Source, ListLeases(state.Copy(), announced).Concat(firstWaiting.SelectMany(ListValues)));
    }

    /// <summary>Removes all values, because another silo reports them from now on.</summary>
    public void Clear() => Set(new DevicePoolState(), [], [], []);

    private static IEnumerable<LiveValue> ListLeases(DevicePoolState state, IEnumerable<Device> devices)
    {
        foreach (var use in DeviceUse.List(state, devices).Where(use => use.TrialId is not null))
        {
            yield return LiveGauge.LeaseStart.Measure(
                state.Leases[use.TrialId!].Since,
                [
                    .. ClusterTelemetry.TagTrial(use.TrialId!, use.Owner),
                    new(TrainingTelemetry.Device, use.Device.Id),
                    new(ClusterTelemetry.Group, use.Device.Group),
                    new("divco.node", use.Device.Node),
                ]
            );
        }
    }

    private static IEnumerable<LiveValue> ListValues(WaitingTrial trial)
    {
        var tags = ClusterTelemetry.TagTrial(trial.Request.TrialId, trial.Request.Owner);
        yield return LiveGauge.QueueWait.Measure(trial.Waited.TotalSeconds, tags);
        yield return LiveGauge.QueuePlace.Measure(
            trial.Place,
            [.. tags, new(ClusterTelemetry.Reason, LiveGauge.Shorten(trial.Reason))]
        );
    }

    private static GrainGauge CreateWaitingGauge(string reason) =>
        new(ClusterTelemetry.Waiting, new KeyValuePair<string, object?>(ClusterTelemetry.Reason, reason));

    private sealed class GroupGauges(string group)
    {
        public GrainGauge Free { get; } = CreateDeviceGauge(group, "free");

        public GrainGauge Cordoned { get; } = CreateDeviceGauge(group, "cordoned");

        public GrainGauge Leased { get; } = CreateDeviceGauge(group, "leased");

        public GrainGauge Wanted { get; } =
            new(ClusterTelemetry.WantedDevices, new KeyValuePair<string, object?>(ClusterTelemetry.Group, group));

        private static GrainGauge CreateDeviceGauge(string group, string state) =>
            new(ClusterTelemetry.Devices, new(ClusterTelemetry.Group, group), new(ClusterTelemetry.State, state));
    }
}
