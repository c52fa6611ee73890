namespace DivCo.Cluster.Devices;

/// <summary>Pure functions for leases that share their servers with no other lease. A trial needs one if it may be crashing its servers.</summary>
internal static class ExclusiveLeases
{
    public const string Waiting =
        "waiting for a server that no other trial uses, to find out whether this trial caused the last crashes";

    /// <summary>Returns the devices on those servers that a trial may use beside the leases of other trials.</summary>
    public static IEnumerable<Device> FindAllowed(
        DevicePoolState state,
        IEnumerable<Device> devices,
        string trialId,
        bool exclusive
    )
    {
        var closed = state
            .Leases.Values.Where(lease => lease.TrialId != trialId && (exclusive || lease.IsExclusive))
            .SelectMany(lease => lease.Devices)
            .Select(device => device.Silo)
            .ToHashSet();
        return devices.Where(device => !closed.Contains(device.Silo));
    }

    /// <summary>Makes a lease exclusive, or ends its exclusiveness. A lease that shares a server can't become exclusive, and must be given up.</summary>
    public static LeaseExtension Switch(DevicePoolState state, Lease lease, IReadOnlyList<string> lost)
    {
        if (lease.Devices.Except(FindAllowed(state, lease.Devices, lease.TrialId, exclusive: true)).Any())
        {
            return new(lease, lost, true, Waiting);
        }

        var switched = lease with { Token = state.LastToken + 1, IsExclusive = !lease.IsExclusive };
        return new(
            switched,
            lost,
            false,
            switched.IsExclusive ? "has its servers to itself" : "shares its servers again"
        );
    }

    /// <summary>
    /// Returns the waiting trial for which the holder of a lease must make room. Null if there is none. The pool clears
    /// the servers with the fewest leased devices. Otherwise, the waiting trial couldn't start before the others have ended.
    /// </summary>
    public static string? FindTrialToMakeRoomFor(
        DevicePoolState state,
        IReadOnlyCollection<Device> usable,
        IReadOnlyList<WaitingTrial> waiting,
        Lease lease
    )
    {
        var sizes = DeviceLeases.CountByClass(usable);
        var candidates =
            from waiter in waiting
            where waiter.IsExclusive && !lease.IsExclusive
            from name in waiter.FindClasses(usable, sizes)
            select (waiter, waiter.FindSuitable(usable).Where(device => device.GetClass(waiter.Runtime) == name));
        if (candidates.FirstOrDefault() is not ({ } first, { } suitable))
        {
            return null;
        }

        var leased = state.Leases.Values.SelectMany(held => held.Devices).CountBy(device => device.Silo).ToDictionary();
        var cleared = CoreGroups
            .ListWorkers(suitable, first.Threads)
            .Select(device => device.Silo)
            .OrderBy(leased.GetValueOrDefault)
            .ThenBy(silo => silo, StringComparer.Ordinal)
            .Take(first.Min);
        return cleared.Intersect(lease.Devices.Select(device => device.Silo)).Any() ? first.TrialId : null;
    }
}
