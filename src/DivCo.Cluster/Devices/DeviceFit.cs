using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>The devices that a kind of trial could get on an empty cluster. A trial uses one hardware class, so that its bits stay the same.</summary>
internal sealed class DeviceFit
{
    private readonly IReadOnlyCollection<Device> _announced;

    /// <summary>The number of workers that each partition has room for.</summary>
    private readonly Dictionary<Partition, int> _sizes;
    private readonly Dictionary<Partition, int> _sizesWithoutSuspects;
    private readonly List<Partition> _partitions;
    private int? _mostGpus;

    public DeviceFit(DeviceRequest request, IReadOnlyCollection<Device> announced)
    {
        Request = request;
        _announced = [.. announced.Where(device => request.IsInGroups(device.Group))];
        _sizes = CountWorkers(CanTrain);
        _sizesWithoutSuspects = request.Needs.Suspects is []
            ? _sizes
            : CountWorkers(device => CanTrain(device) && !IsSuspect(device));
        _partitions = ChoosePartitions();
    }

    public DeviceRequest Request { get; }

    /// <summary>The groups that have enough devices for the trial.</summary>
    public List<string> Groups => field ??= [.. _partitions.Select(partition => partition.Group).Distinct()];

    /// <summary>The reason why the whole cluster has too few devices for the trial. Null if it has enough.</summary>
    public DeviceWait? Misfit => _partitions.Count > 0 ? null : field ??= ExplainMisfit();

    /// <summary>The most GPUs that the trial could have at once, without its suspects and without changing its hardware class.</summary>
    public int MostGpus => _mostGpus ??= CountWorkers(IsSoundGpu).Values.DefaultIfEmpty().Max();

    /// <summary>Returns why the devices of a server can't train with a runtime, and what to do. Null if all devices can.</summary>
    public static string? ExplainLack(IEnumerable<Device> devices, TrialRuntime runtime) =>
        devices.FirstOrDefault(device => device.FindLack(runtime) is not null) is { } limited
            ? $"server {limited.Silo} only trains loops: {limited.FindLack(runtime)}"
            : null;

    public bool Allows(Device device) => _partitions.Contains(GetPartition(device)) && Suits(device);

    /// <summary>Returns true if a device's partition is too small for the trial, and another one isn't.</summary>
    public bool NeedsOtherPartition(Device device) =>
        _partitions.Count > 0 && !_partitions.Contains(GetPartition(device));

    /// <summary>Returns true if the trial needn't stay away from a device, whatever its hardware class is.</summary>
    public bool Suits(Device device) =>
        CanTrain(device)
        && (!IsSuspect(device) || _sizesWithoutSuspects.GetValueOrDefault(GetPartition(device)) < Request.Min);

    private bool CanTrain(Device device) =>
        device.Cordon is null && device.Fits(Request.Threads) && !Request.Needs.IsUnfit(device);

    private bool IsSuspect(Device device) => Request.Needs.Suspects.Contains(device.Id);

    private bool IsSoundGpu(Device device) =>
        device.SiloCores == 0
        && CanTrain(device)
        && !IsSuspect(device)
        && (Request.HardwareClass is null || GetClass(device) == Request.HardwareClass);

    private string GetClass(Device device) => device.GetClass(Request.Runtime);

    private Partition GetPartition(Device device) => device.GetPartition(Request.Runtime);

    private Dictionary<Partition, int> CountWorkers(Func<Device, bool> counts) =>
        _announced
            .Where(device => GetClass(device) != "" && counts(device))
            .CountBy(device => (device.Silo, Partition: GetPartition(device)))
            .AggregateBy(server => server.Key.Partition, 0, (sum, server) => sum + (server.Value / Request.Threads))
            .ToDictionary();

    private List<Partition> ListLargePartitions() =>
        [
            .. _sizes
                .Keys.Where(one => _sizes[one] >= Request.Min)
                .OrderBy(one => one.HardwareClass, StringComparer.Ordinal),
        ];

    private List<Partition> ChoosePartitions()
    {
        var large = ListLargePartitions();
        if (large.FindAll(one => one.HardwareClass == Request.HardwareClass) is [_, ..] own)
        {
            return own;
        }

        return Request.HardwareClass is null || Request.AcceptsOtherClass ? large : [];
    }

    private DeviceWait ExplainMisfit()
    {
        if (new DeviceFit(Request with { Needs = DeviceNeeds.None }, _announced)._partitions.Count > 0)
        {
            return new(Request.Needs.Problem ?? "waiting for a server that can train it", WaitCause.UnfitServers);
        }

        var own = Request.HardwareClass;
        var absent = _announced
            .Where(device =>
                device.Cordon is not null && device.Fits(Request.Threads) && !Request.Needs.IsUnfit(device)
            )
            .FirstOrDefault(device => device.IsUntested || own is null || GetClass(device) == own);
        var count = _sizes
            .Where(size => own is null || size.Key.HardwareClass == own)
            .Select(size => size.Value)
            .DefaultIfEmpty()
            .Max();
        var which = own is null ? "the same" : "its";
        var need = $"{Request.DescribeMinimum()} of {which} hardware class";
        return new($"waiting for {need}; {DescribePlace()} has {count}{ExplainAbsence(absent)}", WaitCause.Problem)
        {
            // A device of the trial's own class may come back, so the user needn't decide about another class.
            OtherClass = absent is null or { IsUntested: true }
                ? ListLargePartitions().FirstOrDefault().HardwareClass
                : null,
        };
    }

    private string DescribePlace() =>
        Request.Groups.Names switch
        {
            [var only] => $"group {only}",
            [_, ..] => "the largest of its groups",
            _ when _announced.DistinctBy(device => device.Group).Count() > 1 => "the largest group",
            _ => "the cluster",
        };

    private string ExplainAbsence(Device? absent) =>
        absent switch
        {
            null when ExplainLack(_announced, Request.Runtime) is { } limit => $"; {limit}",
            null when Request.Threads > 1 => $"; {ExplainThreads(Request.Threads)}",
            null => "",
            _ => $"; {absent.Cordon!.Name} is cordoned: {absent.Cordon.Reason}",
        };

    private string ExplainThreads(int threads)
    {
        var most = _announced.Select(device => device.SiloCores).DefaultIfEmpty().Max();
        var supply = most == 0 ? "no server has any" : $"the largest server has {most}";
        return $"with trial.threads: {threads}, each worker needs as many CPU devices of one server, and {supply}; "
            + $"start a server with --devices cpu:{threads}, or use fewer threads";
    }
}
