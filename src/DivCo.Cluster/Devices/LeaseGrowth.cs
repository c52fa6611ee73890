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
        // A device that comes back with another hardware class counts as lost, and so does one that is set aside or no longer suits the trial.
        var hardware = held.GetClass();
        var usable = DeviceLeases.FindUsable(state, announced);
        var suitable = (needs ?? DeviceNeeds.None).FindSuitable(usable, held.Min, held.HasStep);
        var all = suitable
            .Union(usable.Intersect(held.Devices))
            .Where(device => device.GetClass(held.HasStep) == hardware)
            .ToList();
        var present = all.ToDictionary(device => device.Id);
        List<string> lost =
        [
            .. held.Devices.Where(device => !present.ContainsKey(device.Id)).Select(device => device.Id),
        ];
        List<Device> devices = [.. held.Devices.Select(device => present.GetValueOrDefault(device.Id, device))];
        var lease = devices.SequenceEqual(held.Devices) ? held : held with { Devices = devices };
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
        var waiter = waiting.FirstOrDefault(other =>
            other.TrialId != trialId && other.FindClaims(usable, sizes, held.HasStep).Contains(hardware)
        );
        var older =
            FindShortLease(state, usable, hardware, held.HasStep) is { } first && first.TrialId != trialId
                ? first
                : null;

        if (lease.IsShort)
        {
            var needed = lease.Min - devices.Count;
            if (older is null && free.Count >= needed)
            {
                return Grow(needed);
            }

            // A trial with too few devices gives them up if another trial can use them. Otherwise, two trials that each hold some of the
            // devices they need would wait for each other forever.
            var cannotReachMin = all.Count < lease.Min && (waiter is not null || older is not null);
            if (
                all.Count < lease.Min
                && DeviceLeases.CountByClass(usable, held.HasStep).Values.Any(size => size >= lease.Min)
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
            return Keep($"waiting for {CountText.Format(needed, "more device")}; {supply}");
        }

        var offered = Math.Min(max - devices.Count, free.Count);
        return (waiter, older) switch
        {
            _ when offered <= 0 => Keep("keeps its devices"),
            ({ } other, _) => Keep($"keeps its devices; the free ones are for {other.TrialId}, which is waiting"),
            (_, { } other) => Keep($"keeps its devices; the free ones are for {other.TrialId}, which has lost devices"),
            _ => Grow(offered),
        };

        LeaseExtension Keep(string reason) => new(lease, lost, Yield: false, reason);

        LeaseExtension GiveUp(string reason) =>
            new(lease, lost, Yield: true, $"gives up its devices, because {reason}");

        LeaseExtension Grow(int count)
        {
            var added = DeviceLeases.Choose(free, count);
            var grown = lease with
            {
                Token = state.LastToken + 1,
                Devices = [.. lease.Devices.Concat(added).OrderBy(device => device.Id, StringComparer.Ordinal)],
            };
            return new(
                grown,
                lost,
                Yield: false,
                $"also leased {string.Join(", ", added.Select(device => device.Id))}"
            );
        }
    }

    /// <summary>
    /// Returns the oldest lease that has fewer devices than its minimum. Only considers leases of this hardware class, and skips those that need more
    /// devices than the cluster has.
    /// </summary>
    /// <param name="hasStep">True if the class is one for steps in Python.</param>
    public static Lease? FindShortLease(
        DevicePoolState state,
        IReadOnlyCollection<Device> announced,
        string hardwareClass,
        bool hasStep
    ) =>
        state
            .Leases.Values.Where(lease => lease.IsShort && lease.Devices[0].GetClass(hasStep) == hardwareClass)
            .Where(lease => lease.Min <= announced.Count(device => device.GetClass(lease.HasStep) == lease.GetClass()))
            .MinBy(lease => lease.First);
}
