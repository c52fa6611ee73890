using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>Pure functions that decide which trial gets which devices, based on announced devices, leases and waiting trials.</summary>
internal static class DeviceLeases
{
    /// <summary>
    /// Decides whether a trial gets devices now, and gives the reason. The trial gets between <paramref name="min"/> and <paramref name="max"/>
    /// devices, all of one hardware class, so that their results are equal bit for bit.
    /// </summary>
    /// <param name="waiting">Waiting trials in the order in which they are served. The requesting trial is one of them.</param>
    /// <remarks>
    /// The trials get devices in the order of the list, even if a later trial needs fewer devices. Otherwise, large trials might never start. A trial
    /// is skipped only for devices that it can't use. A trial gets more than <paramref name="min"/> only if no other trial
    /// waits.
    /// </remarks>
    public static LeaseDecision Decide(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        IReadOnlyList<WaitingTrial> waiting,
        string trialId,
        int min,
        int max
    )
    {
        if (state.Leases.TryGetValue(trialId, out var held))
        {
            return new LeaseDecision(held, "already leased");
        }

        var requester = waiting.FirstOrDefault(waiter => waiter.TrialId == trialId) ?? new WaitingTrial(trialId, min);
        var threads = requester.Threads;
        var usable = FindUsable(state, announced);
        var sizes = CountByClass(usable);
        var classes = requester.FindClasses(usable, sizes);
        if (classes.Count == 0)
        {
            return HasNoFitServers(requester, usable, sizes)
                ? new LeaseDecision(null, "waiting for a server that can train it") { HasNoFitServers = true }
                : ExplainShortage(requester, announced, usable);
        }

        // A trial further ahead claims every device that it can use.
        var open = requester
            .Needs.FindSuitable(usable, min, requester.Runtime, threads)
            .Where(device => classes.Contains(device.GetClass(requester.Runtime)))
            .ToList();
        foreach (var ahead in waiting.TakeWhile(waiter => waiter.TrialId != trialId))
        {
            var claimed = open.RemoveAll(ahead.FindClaims(usable, sizes).Contains);
            if (claimed > 0 && CountByClass(open, requester.Runtime, threads).Values.All(size => size < min))
            {
                return new LeaseDecision(
                    null,
                    $"waiting for {Count(min, threads, "free ")}; {ahead.TrialId} comes first, because it {ahead.ExplainPlaceBefore(requester)}"
                );
            }
        }

        // Choose the hardware class that can provide the most devices, up to the wanted number. If several classes can provide the same number,
        // choose the class with the fewest free devices.
        var isContested = waiting.Any(waiter =>
            waiter.TrialId != trialId && waiter.FindClaims(usable, sizes).Overlaps(open)
        );
        var wanted = isContested ? min : max;
        var shortLeases = LeaseGrowth.ListShortLeases(state, usable);
        open.RemoveAll(device => shortLeases.Exists(other => other.CanUse(device)));
        var free = classes
            .Select(name => open.Where(device => device.GetClass(requester.Runtime) == name))
            .Select(all => FindFree(state, ExclusiveLeases.FindAllowed(state, all, trialId, requester.IsExclusive)))
            .Where(devices => CoreGroups.Count(devices, threads) >= min)
            .MinBy(devices => (-Math.Min(CoreGroups.Count(devices, threads), wanted), devices.Count));
        if (free is null)
        {
            if (requester.IsExclusive)
            {
                return new LeaseDecision(null, ExclusiveLeases.Waiting);
            }

            var leased = state.Leases.Values.Sum(lease => lease.ListHeld().Count());
            var names = state.Leases.Values.Select(lease =>
                lease.TrialId + (lease.IsExclusive ? " (must run alone)" : "")
            );
            var holders = string.Join(", ", names.Order(StringComparer.Ordinal));
            var hasSeveral = CountByClass(usable, requester.Runtime).Count > 1;
            var ofClass = requester.HardwareClass is not null && hasSeveral ? " of its hardware class" : "";
            return new LeaseDecision(
                null,
                $"waiting for {Count(min, threads, "free ")}{ofClass}; {leased} of {usable.Count} {CountText.Verb(leased, "is", "are")} in use by {holders}"
            );
        }

        var empty = new Lease(trialId, state.LastToken + 1, [])
        {
            Min = min,
            Threads = threads,
            IsExclusive = requester.IsExclusive,
            Runtime = requester.Runtime,
            UnfitProcesses = requester.Needs.UnfitProcesses,
        };
        var lease = CoreGroups.AddWorkers(empty, free, wanted);
        return new LeaseDecision(lease, $"leased {string.Join(", ", lease.ListHeld())}");
    }

    /// <summary>
    /// Leases free devices to the waiting trials, in the order of the list, and returns the new leases. Skips trials whose sweep already trains its
    /// maximum number of trials, so that they don't delay the trials of other sweeps.
    /// </summary>
    public static (DevicePoolState State, IReadOnlyList<Lease> Granted) GrantWaiting(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        IReadOnlyList<WaitingTrial> waiting
    )
    {
        List<Lease> granted = [];
        var rest = FindEligible(state, waiting).ToList();
        var leasesBySweep = CountLeasesBySweep(state);
        for (
            var next = 0;
            next < rest.Count && FindFree(state, announced).Exists(device => device.QuarantineReason is null);

        )
        {
            var waiter = rest[next];
            if (leasesBySweep.GetValueOrDefault(waiter.Sweep) >= waiter.MaxConcurrent)
            {
                rest.RemoveAt(next);
            }
            else if (Decide(state, announced, rest, waiter.TrialId, waiter.Min, waiter.Max).Lease is { } lease)
            {
                state = Grant(state, lease);
                granted.Add(lease);
                leasesBySweep[waiter.Sweep] = leasesBySweep.GetValueOrDefault(waiter.Sweep) + 1;
                rest.RemoveAt(next);
            }
            else
            {
                next++;
            }
        }

        return (state, granted);
    }

    /// <summary>Returns the reason why a waiting trial has no devices yet, as a decision without a lease.</summary>
    public static LeaseDecision ExplainWait(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        IReadOnlyList<WaitingTrial> waiting,
        WaitingTrial waiter
    )
    {
        var eligible = FindEligible(state, waiting);
        if (!eligible.Contains(waiter))
        {
            return new LeaseDecision(
                null,
                $"waiting for another trial of its sweep to end: limits.max_concurrent is {waiter.MaxConcurrent}"
            );
        }

        var decision = Decide(state, announced, eligible, waiter.TrialId, waiter.Min, waiter.Max);
        return decision.Lease is null ? decision : new LeaseDecision(null, "getting its devices");
    }

    /// <summary>Returns the devices that aren't quarantined, and those that a trial has had since before: it may still save its state there.</summary>
    public static IReadOnlyCollection<Device> FindUsable(DevicePoolState state, IReadOnlyCollection<Device> announced)
    {
        if (announced.All(device => device.QuarantineReason is null))
        {
            return announced;
        }

        var leased = state.Leases.Values.SelectMany(lease => lease.Devices).ToHashSet();
        return [.. announced.Where(device => device.QuarantineReason is null || leased.Contains(device))];
    }

    /// <summary>Counts the workers of one kind of trial that fit on these devices, by their hardware class for it.</summary>
    public static Dictionary<string, int> CountByClass(
        IEnumerable<Device> devices,
        TrialRuntime runtime = TrialRuntime.Libtorch,
        int threads = 1
    ) =>
        CoreGroups
            .ListWorkers(devices, threads)
            .CountBy(device => device.GetClass(runtime))
            .Where(size => size.Key != "")
            .ToDictionary();

    /// <summary>Returns why the devices of a server can't train the built-in tasks, and what to do. Null if all devices can.</summary>
    public static string? ExplainWithoutLibtorch(IEnumerable<Device> devices) =>
        devices.FirstOrDefault(device => device.WithoutLibtorch is not null) is { } limited
            ? $"server {limited.Silo} only trains steps in Python: {limited.WithoutLibtorch}"
            : null;

    /// <summary>Returns true if only the unfit servers keep a trial from training. A crowded GPU is worth waiting for.</summary>
    private static bool HasNoFitServers(
        WaitingTrial waiter,
        IReadOnlyCollection<Device> usable,
        IReadOnlyDictionary<string, int> sizes
    )
    {
        var withoutNeeds = waiter with { Needs = DeviceNeeds.None };
        var withoutFaults = waiter with { Needs = new() { UnfitProcesses = waiter.Needs.UnfitProcesses } };
        return withoutFaults.FindClasses(usable, sizes).Count == 0 && withoutNeeds.FindClasses(usable, sizes).Count > 0;
    }

    /// <summary>Explains the wait of a trial for which the whole cluster has too few devices.</summary>
    private static LeaseDecision ExplainShortage(
        WaitingTrial waiter,
        IReadOnlyCollection<Device> announced,
        IReadOnlyCollection<Device> usable
    )
    {
        var suitable = waiter.FindSuitable(usable);
        var sizes = CountByClass(suitable, waiter.Runtime, waiter.Threads);
        var absent = announced
            .Except(suitable)
            .Where(device => device.Fits(waiter.Threads) && !waiter.Needs.IsUnfit(device))
            .FirstOrDefault(device =>
                device.IsUntested
                || waiter.HardwareClass is null
                || device.GetClass(waiter.Runtime) == waiter.HardwareClass
            );
        var why = absent switch
        {
            null when waiter.Runtime == TrialRuntime.Libtorch && ExplainWithoutLibtorch(announced) is { } limit =>
                $"; {limit}",
            null when waiter.Threads > 1 => $"; {ExplainThreads(waiter.Threads, announced)}",
            null => "",
            { QuarantineReason: { } reason } => $"; {absent.Id} is quarantined: {reason}",
            _ =>
                $"; other programs leave less than the {waiter.Needs.RoomBytes >> 20} MiB that it needs on {absent.Id}",
        };

        // A device of the trial's own class may come back, so the user needn't decide about another class.
        var otherClasses = absent is null or { IsUntested: true }
            ? (waiter with { HardwareClass = null }).FindClasses(usable, sizes)
            : [];
        var (which, count) = waiter.HardwareClass is { } own
            ? ("its", sizes.GetValueOrDefault(own))
            : ("the same", sizes.Values.DefaultIfEmpty().Max());
        return new LeaseDecision(
            null,
            $"waiting for {Count(waiter.Min, waiter.Threads, "")} of {which} hardware class; the cluster has {count}{why}"
        )
        {
            HasProblem = true,
            OtherClass = otherClasses.FirstOrDefault(),
        };
    }

    private static string ExplainThreads(int threads, IEnumerable<Device> announced)
    {
        var most = announced.Select(device => device.SiloCores).DefaultIfEmpty().Max();
        var supply = most == 0 ? "no server has any" : $"the largest server has {most}";
        return $"with trial.threads: {threads}, each worker needs as many CPU devices of one server, and {supply}; "
            + $"start a server with --devices cpu:{threads}, or use fewer threads";
    }

    /// <summary>Returns words such as "a free device", "3 free devices" or "a free group of 4 cores".</summary>
    private static string Count(int workers, int threads, string kind) =>
        (workers, threads) switch
        {
            (1, 1) => $"a {kind}device",
            (_, 1) => $"{workers} {kind}devices",
            (1, _) => $"a {kind}group of {threads} cores",
            _ => $"{workers} {kind}groups of {threads} cores",
        };

    /// <summary>Returns the waiting trials whose sweep hasn't reached its maximum number of concurrent trials.</summary>
    public static IReadOnlyList<WaitingTrial> FindEligible(DevicePoolState state, IReadOnlyList<WaitingTrial> waiting)
    {
        var leasesBySweep = CountLeasesBySweep(state);
        return [.. waiting.Where(waiter => leasesBySweep.GetValueOrDefault(waiter.Sweep) < waiter.MaxConcurrent)];
    }

    /// <summary>
    /// Returns how many devices the cluster needs to serve all trials now. Running trials count with all their devices, including lost devices.
    /// Waiting trials count with their minimum, unless their sweep has reached its maximum number of concurrent trials. They count even if the
    /// cluster has no devices yet, so that an autoscaler can start from zero.
    /// </summary>
    public static int CountWanted(DevicePoolState state, IReadOnlyList<WaitingTrial> waiting)
    {
        var leasesBySweep = CountLeasesBySweep(state);
        var wanted = state.Leases.Values.Sum(lease => Math.Max(lease.Devices.Count, lease.Min) * lease.Threads);
        foreach (var waiter in waiting)
        {
            var others = leasesBySweep.GetValueOrDefault(waiter.Sweep);
            if (others < waiter.MaxConcurrent)
            {
                leasesBySweep[waiter.Sweep] = others + 1;
                wanted += waiter.Min * waiter.Threads;
            }
        }

        return wanted;
    }

    /// <summary>Returns the devices that no trial leases.</summary>
    public static List<Device> FindFree(DevicePoolState state, IEnumerable<Device> devices)
    {
        var leased = state.Leases.Values.SelectMany(lease => lease.ListHeld()).ToHashSet();
        return [.. devices.Where(device => !leased.Contains(device.Id))];
    }

    private static Dictionary<string, int> CountLeasesBySweep(DevicePoolState state) =>
        state.Leases.Keys.CountBy(WaitingTrial.SweepOf).ToDictionary();

    /// <summary>
    /// Chooses free devices, and returns them in ordinal order. Takes all devices from one silo if possible, because ranks in one process exchange
    /// gradients without a socket. If several silos have enough free devices, chooses the silo with the fewest. Larger trials can then use the other
    /// silos, or an operator can stop them. If no silo has enough free devices, begins with the silos that have the most free devices.
    /// GPUs that other programs use come last.
    /// </summary>
    public static List<Device> Choose(IEnumerable<Device> free, int count) =>
        [
            .. free.GroupBy(device => device.Silo)
                .OrderByDescending(silo => silo.Count() >= count)
                .ThenBy(silo => silo.Count() >= count ? silo.Count() : -silo.Count())
                .ThenBy(silo => silo.Key, StringComparer.Ordinal)
                .SelectMany(silo => silo.OrderBy(device => device.Id, StringComparer.Ordinal))
                .OrderBy(device => device.TakenBytes)
                .Take(count)
                .OrderBy(device => device.Id, StringComparer.Ordinal),
        ];

    public static DevicePoolState Grant(DevicePoolState state, Lease lease) =>
        state with
        {
            LastToken = Math.Max(state.LastToken, lease.Token),
            Leases = new Dictionary<string, Lease>(state.Leases) { [lease.TrialId] = lease },
        };

    /// <summary>Returns the state without a trial's lease. Changes nothing if the token belongs to an earlier lease of the trial.</summary>
    public static DevicePoolState Release(DevicePoolState state, string trialId, long token)
    {
        var leases = new Dictionary<string, Lease>(state.Leases);
        if (leases.TryGetValue(trialId, out var lease) && lease.IsHeldBy(token))
        {
            leases.Remove(trialId);
        }

        return state with
        {
            Leases = leases,
        };
    }

    /// <summary>Returns the state after a trial gave back some of its devices. A lease without devices ends.</summary>
    public static DevicePoolState Shrink(
        DevicePoolState state,
        string trialId,
        long token,
        IReadOnlyCollection<string> deviceIds
    )
    {
        if (!state.Leases.TryGetValue(trialId, out var lease) || !lease.IsHeldBy(token))
        {
            return state;
        }

        List<Device> rest = [.. lease.Devices.Where(device => !deviceIds.Contains(device.Id))];
        if (rest.Count == 0)
        {
            return Release(state, trialId, token);
        }

        List<LeasedCore> cores = [.. lease.Cores.Where(core => !deviceIds.Contains(core.WorkerId))];
        return rest.Count == lease.Devices.Count ? state : Grant(state, lease with { Devices = rest, Cores = cores });
    }
}
