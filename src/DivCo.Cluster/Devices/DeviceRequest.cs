using DivCo.Cluster.Options;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>A trial's request for devices. The trial repeats it while it waits and while it trains, and may change it at any time.</summary>
/// <param name="Min">The fewest workers that the trial can train on.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceRequest(string TrialId, int Min, int Priority = 0)
{
    /// <summary>The most workers that the trial can use.</summary>
    public int Max { get; init; } = Min;

    /// <summary>The number of shards that the workers divide among them.</summary>
    public int Shards { get; init; } = 1;

    /// <summary>True if the scheduler raises <see cref="Min"/> and <see cref="Max"/> to one GPU for each shard, as far as the cluster has them.</summary>
    public bool WantsGpuForEachShard { get; init; }

    /// <summary>The number of threads of each worker. It takes as many CPU devices of one server.</summary>
    public int Threads { get; init; } = 1;

    /// <summary>The user who submitted the sweep. Empty on a cluster without users.</summary>
    public string Owner { get; init; } = "";

    public string Sweep { get; init; } = TrialId[..Math.Max(0, TrialId.LastIndexOf('/'))];

    /// <summary>Maximum number of trials of the same sweep that may have devices at the same time.</summary>
    public int MaxConcurrent { get; init; } = int.MaxValue;

    /// <summary>The pool's time at the first request of this run. The trial stores it, so the order survives a restart. Null until it's known.</summary>
    public DateTimeOffset? ArrivedAt { get; init; }

    /// <summary>The scheduler's reason for the pause that the trial is carrying out. Null if there is none.</summary>
    public string? PauseReason { get; init; }

    /// <summary>True once the trial's present workers have finished an update.</summary>
    public bool IsTraining { get; init; }

    /// <summary>True if the trial needs servers that no other trial uses, because it may be crashing them.</summary>
    public bool MustRunAlone { get; init; }

    /// <summary>True if the trial is known to keep state that no checkpoint holds, so that a pause would make it inexact.</summary>
    public bool LosesState { get; init; }

    /// <summary>Selects which of a device's hardware classes counts.</summary>
    public TrialRuntime Runtime { get; init; }

    /// <summary>Hardware class on which the trial has trained so far. Null if it hasn't begun.</summary>
    public string? HardwareClass { get; init; }

    /// <summary>True if a user has allowed another class, in case the cluster has too few devices of the trial's own.</summary>
    public bool AcceptsOtherClass { get; init; }

    public DeviceNeeds Needs { get; init; } = DeviceNeeds.None;

    /// <summary>The groups in which the trial may train. Empty for any.</summary>
    public NameList Groups { get; init; } = NameList.Empty;

    internal int LeastDevices => Min * Threads;

    /// <summary>Returns the request of a trial that stays on the hardware class of its lease.</summary>
    internal DeviceRequest On(Lease lease) => this with { HardwareClass = lease.GetClass(), AcceptsOtherClass = false };

    /// <summary>Returns only the fields that decide which devices suit the trial, and what they cost it.</summary>
    internal DeviceRequest ToKind() =>
        new("", Min, Priority)
        {
            Threads = Threads,
            MustRunAlone = MustRunAlone,
            Runtime = Runtime,
            HardwareClass = HardwareClass,
            AcceptsOtherClass = AcceptsOtherClass,
            Needs = Needs,
            Groups = Groups,
        };

    /// <summary>Returns the next number of workers that makes a step faster, or else the maximum.</summary>
    internal int FindNextSize(int workers) =>
        Enumerable
            .Range(workers + 1, Max - workers)
            .FirstOrDefault(more => WorkerCount.RoundDown(more, Shards) == more, Max);

    /// <summary>Returns true if the trial can start on a lease that it got for an earlier request.</summary>
    internal bool IsServedBy(Lease lease) =>
        lease.Request.Threads == Threads
        && lease.Request.Runtime == Runtime
        && (lease.IsExclusive || !MustRunAlone)
        && Accepts(lease.GetClass());

    internal bool Accepts(string hardwareClass) =>
        hardwareClass != "" && (HardwareClass is null || AcceptsOtherClass || hardwareClass == HardwareClass);

    internal bool IsInGroups(string group) => Groups.Names is [] || Groups.Names.Contains(group);

    /// <summary>Returns words such as "a device", "3 devices" or "a group of 4 cores".</summary>
    internal string DescribeMinimum() =>
        (Min, Threads) switch
        {
            (1, 1) => "a device",
            (_, 1) => $"{Min} devices",
            (1, _) => $"a group of {Threads} cores",
            _ => $"{Min} groups of {Threads} cores",
        };
}
