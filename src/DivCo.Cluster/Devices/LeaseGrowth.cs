using DivCo.Protocol;

namespace DivCo.Cluster.Devices;

/// <summary>Pure functions that decide how a lease grows and shrinks while a trial holds it.</summary>
internal static class LeaseGrowth
{
    /// <summary>
    /// Returns a trial's current lease, and adds devices to it if possible. Leases with fewer devices than their minimum are refilled before other
    /// trials get devices, beginning with the oldest lease. Other leases grow up to <paramref name="max"/>, but only with devices that no waiting
    /// trial can use. All devices of a lease are of one hardware class, so that their results are equal bit for bit.
    /// </summary>
    /// <param name="waiting">Trials without a lease, in the order in which they are served.</param>
    public static LeaseExtension Decide(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        IReadOnlyList<WaitingTrial> waiting,
        string trialId,
        long token,
        int max,
        bool exclusive = false,
        DeviceNeeds? needs = null
    )
    {
        if (!state.Leases.TryGetValue(trialId, out var held) || !held.IsHeldBy(token))
        {
            return new LeaseExtension(null, [], false, "the lease is over");
        }

        // A restarted silo announces its devices with the same ids but a new incarnation. Replace the old devices in the lease with the new ones.
        // A device that comes back with another hardware class counts as lost, and so does one that is quarantined or no longer suits the trial.
        var hardware = held.GetClass();
        var usable = DeviceLeases.FindUsable(state, announced);
        needs ??= DeviceNeeds.None;
        var suitable = needs.FindSuitable(usable, held.Min, held.Runtime, held.Threads);
        var all = suitable
            .Union(usable.Intersect(held.Devices))
            .Where(device => device.GetClass(held.Runtime) == hardware)
            .ToList();
        var present = all.ToDictionary(device => device.Id);
        List<string> lost =
        [
            .. held.Devices.Where(device => !present.ContainsKey(device.Id)).Select(device => device.Id),
        ];
        List<Device> devices = [.. held.Devices.Select(device => present.GetValueOrDefault(device.Id, device))];
        var lease = devices.SequenceEqual(held.Devices) ? held : held with { Devices = devices };
        if (!lease.UnfitProcesses.SequenceEqual(needs.UnfitProcesses))
        {
            lease = lease with { UnfitProcesses = needs.UnfitProcesses };
        }

        if (lease.IsExclusive != exclusive)
        {
            return ExclusiveLeases.Switch(state, lease, lost);
        }

        if (!lease.IsShort && ExclusiveLeases.FindTrialToMakeRoomFor(state, usable, waiting, lease) is { } suspect)
        {
            return Keep("keeps its devices") with { MakeRoomFor = suspect };
        }

        var free = DeviceLeases.FindFree(state, ExclusiveLeases.FindAllowed(state, all, trialId, exclusive));
        var sizes = DeviceLeases.CountByClass(usable);
        var olderLeases = ListShortLeases(state, usable).TakeWhile(other => other.TrialId != trialId).ToList();
        var older = olderLeases.Find(other => all.Exists(other.CanUse));
        var spare = free.FindAll(device => !olderLeases.Exists(other => other.CanUse(device)));
        var others = waiting.Where(other => other.TrialId != trialId);

        if (lease.IsShort)
        {
            var needed = lease.Min - devices.Count;
            if (CountWorkers(spare) >= needed)
            {
                return Grow(needed);
            }

            var waiter = others.FirstOrDefault(other => other.FindClaims(usable, sizes).Overlaps(all));

            // A trial with too few devices gives them up if another trial can use them. Otherwise, two trials that each hold some of the
            // devices they need would wait for each other forever.
            var cannotReachMin = CountWorkers(all) < lease.Min && (waiter is not null || older is not null);
            if (
                CountWorkers(all) < lease.Min
                && DeviceLeases
                    .CountByClass(usable.Where(device => device.Fits(held.Threads)), held.Runtime, held.Threads)
                    .Values.Any(size => size >= lease.Min)
            )
            {
                // Back in the queue, the trial can take the other class, or ask its user.
                return GiveUp("too few of their hardware class are left");
            }

            if (older is not null || cannotReachMin)
            {
                return GiveUp($"it needs {needed} more; {older?.TrialId ?? waiter!.TrialId} can use them now");
            }

            var supply = $"{free.Count} of {all.Count} {CountText.Verb(free.Count, "is", "are")} free";
            return Keep($"waiting for {CountText.Format(needed * lease.Threads, "more device")}; {supply}");
        }

        var claimant = $"{older?.TrialId}, which has lost devices";
        foreach (var other in others.TakeWhile(_ => spare.Count > 0))
        {
            spare.RemoveAll(other.FindClaims(usable, sizes).Contains);
            claimant = $"{other.TrialId}, which is waiting";
        }

        var further = CountWorkers(spare);
        var offer = FindRecall(state, usable, others, lease) ?? new DeviceOffer(devices.Count + further);
        if (devices.Count >= max || CountWorkers(free) == 0)
        {
            return Keep("keeps its devices") with { Offer = offer };
        }

        var extension =
            further == 0
                ? Keep($"keeps its devices; the free ones are for {claimant}")
                : Grow(Math.Min(max - devices.Count, further));
        return extension with { Offer = offer };

        int CountWorkers(List<Device> some) => CoreGroups.Count(some, held.Threads);

        LeaseExtension Keep(string reason) => new(lease, lost, Yield: false, reason);

        LeaseExtension GiveUp(string reason) =>
            new(lease, lost, Yield: true, $"gives up its devices, because {reason}");

        LeaseExtension Grow(int count)
        {
            var grown = CoreGroups.AddWorkers(lease, spare, count) with { Token = state.LastToken + 1 };
            var added = grown.ListHeld().Except(lease.ListHeld());
            return new(grown, lost, Yield: false, $"also leased {string.Join(", ", added)}");
        }
    }

    /// <summary>Returns the size to which a lease must shrink, so that other trials get their minimum. Null if they need none of its further devices.</summary>
    private static DeviceOffer? FindRecall(
        DevicePoolState state,
        IReadOnlyCollection<Device> usable,
        IEnumerable<WaitingTrial> waiting,
        Lease lease
    )
    {
        if (lease.Devices.Count <= lease.Min)
        {
            return null;
        }

        var sizes = DeviceLeases.CountByClass(usable);
        var refills =
            from other in ListShortLeases(state, usable)
            select new Demand(
                other.TrialId,
                other.Min - other.Devices.Count,
                other.Threads,
                [.. usable.Where(other.CanUse)]
            );
        var starts = waiting.Select(other => new Demand(
            other.TrialId,
            other.Min,
            other.Threads,
            other.FindClaims(usable, sizes)
        ));
        var allowed = ExclusiveLeases.FindAllowed(state, usable, lease.TrialId, exclusive: false);
        var free = DeviceLeases.FindFree(state, allowed);
        var kept = lease.Devices.Count;
        string? waiter = null;
        foreach (var demand in refills.Concat(starts).TakeWhile(_ => kept > lease.Min))
        {
            var groups = CoreGroups
                .Form(free.Where(demand.Claims.Contains), demand.Threads)
                .Take(demand.Count)
                .ToList();
            free.RemoveAll(groups.SelectMany(group => group).Contains);
            if (groups.Count < demand.Count && demand.Claims.Overlaps(lease.Devices))
            {
                // Single free cores may complete a group. If they are on the wrong silos, the next renewal recalls more.
                var single = free.RemoveAll(demand.Claims.Contains);
                var missing = Math.Max(1, ((demand.Count - groups.Count) * demand.Threads) - single);
                kept -= (missing + lease.Threads - 1) / lease.Threads;
                waiter ??= demand.TrialId;
            }
        }

        return waiter is null ? null : new DeviceOffer(Math.Max(lease.Min, kept), waiter);
    }

    /// <summary>Returns the leases that have fewer devices than their minimum, oldest first. Skips those that need more devices than the cluster has for them.</summary>
    public static List<Lease> ListShortLeases(DevicePoolState state, IReadOnlyCollection<Device> announced) =>
        [
            .. state
                .Leases.Values.Where(lease =>
                    lease.IsShort && lease.Min <= CoreGroups.Count(announced.Where(lease.CanUse), lease.Threads)
                )
                .OrderBy(lease => lease.First),
        ];

    /// <summary>The number of workers that a trial lacks, and the devices that it could use.</summary>
    private sealed record Demand(string TrialId, int Count, int Threads, HashSet<Device> Claims);
}
