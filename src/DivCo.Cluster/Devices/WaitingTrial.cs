using DivCo.Training.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>A trial's request for devices.</summary>
/// <param name="Priority">Trials with a higher priority are served first.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WaitingTrial(string TrialId, int Min, int Priority = 0)
{
    /// <summary>The largest number of devices that the trial can use.</summary>
    public int Max { get; init; } = Min;

    /// <summary>Number of threads of each worker. With several, each device of the request stands for one of the <see cref="CoreGroups"/>.</summary>
    public int Threads { get; init; } = 1;

    /// <summary>Maximum number of trials of the same sweep that may have devices at the same time.</summary>
    public int MaxConcurrent { get; init; } = int.MaxValue;

    /// <summary>True if the trial lost its devices during training, for example because their server crashed.</summary>
    public bool WasInterrupted { get; init; }

    /// <summary>True if the trial needs servers that no other trial uses.</summary>
    public bool IsExclusive { get; init; }

    /// <summary>Selects which of a device's hardware classes counts.</summary>
    public TrialRuntime Runtime { get; init; }

    /// <summary>Hardware class on which the trial has trained so far. Null if it hasn't begun.</summary>
    public string? HardwareClass { get; init; }

    /// <summary>True if a user has allowed another class, in case the cluster has too few devices of the trial's own.</summary>
    public bool AcceptsOtherClass { get; init; }

    public DeviceNeeds Needs { get; init; } = DeviceNeeds.None;

    public string Sweep { get; init; } = SweepOf(TrialId);

    /// <summary>Returns the hardware classes on which the trial may train, in ordinal order.</summary>
    /// <param name="sizes">Number of the usable devices, by their class for the built-in tasks.</param>
    public List<string> FindClasses(IReadOnlyCollection<Device> usable, IReadOnlyDictionary<string, int> sizes)
    {
        sizes =
            Needs.AreNone && Runtime == TrialRuntime.Libtorch && Threads == 1
                ? sizes
                : DeviceLeases.CountByClass(FindSuitable(usable), Runtime, Threads);
        if (HardwareClass is { } own && sizes.GetValueOrDefault(own) >= Min)
        {
            return [own];
        }

        return HardwareClass is null || AcceptsOtherClass
            ? [.. sizes.Keys.Where(name => sizes[name] >= Min).Order(StringComparer.Ordinal)]
            : [];
    }

    /// <summary>Returns the devices that later trials must leave to this one: those that it may get, or all devices of their servers if it must run alone.</summary>
    /// <inheritdoc cref="FindClasses" path="/param"/>
    public HashSet<Device> FindClaims(IReadOnlyCollection<Device> usable, IReadOnlyDictionary<string, int> sizes)
    {
        var classes = FindClasses(usable, sizes);
        if (classes.Count == 0)
        {
            return [];
        }

        var own = FindSuitable(usable).Where(device => classes.Contains(device.GetClass(Runtime)));
        if (!IsExclusive)
        {
            return [.. own];
        }

        var servers = own.Select(device => device.Silo).ToHashSet();
        return [.. usable.Where(device => servers.Contains(device.Silo))];
    }

    /// <summary>Returns the devices that the trial needn't stay away from.</summary>
    public IReadOnlyCollection<Device> FindSuitable(IReadOnlyCollection<Device> usable) =>
        Needs.FindSuitable(usable, Min, Runtime, Threads);

    /// <summary>Returns true if a lease that the trial got for an earlier request also serves this one.</summary>
    public bool IsServedBy(Lease lease) =>
        lease.Min == Min
        && lease.Threads == Threads
        && (HardwareClass is null || AcceptsOtherClass || lease.GetClass() == HardwareClass);

    public static string SweepOf(string trialId) => trialId[..Math.Max(0, trialId.LastIndexOf('/'))];

    /// <summary>Returns why this trial is served before another one. The text completes a sentence that starts with this trial's id.</summary>
    public string ExplainPlaceBefore(WaitingTrial other)
    {
        if (IsExclusive && !other.IsExclusive)
        {
            return "must run alone for a while";
        }

        if (Priority > other.Priority)
        {
            return "has a higher priority";
        }

        return WasInterrupted && !other.WasInterrupted ? "was interrupted" : "was queued earlier";
    }
}
