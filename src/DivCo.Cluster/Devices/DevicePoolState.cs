using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>
/// The stored state of the device pool: its leases, limits and cordons, and the owners' recent use. Devices aren't stored, because silos repeat them.
/// </summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
public sealed record DevicePoolState
{
    private const int MaxWaiting = 256;

    /// <summary>Token of the newest lease. Tokens only increase, so the pool recognises a trial that still uses an outdated lease.</summary>
    public long LastToken { get; set; }

    /// <summary>Leases by the id of the trial that holds them.</summary>
    public Dictionary<string, Lease> Leases { get; set; } = [];

    /// <summary>The first waiting trials at the last change. Without them, a restarted pool would serve those that ask first.</summary>
    public List<DeviceRequest> Waiting { get; set; } = [];

    /// <summary>The last announced limits. They still hold while no server with a token file runs.</summary>
    public List<Quota> Quotas { get; set; } = [];

    /// <summary>The cordons that operators have set. Servers repeat their own.</summary>
    public List<Cordon> Cordons { get; set; } = [];

    public List<RecentUse> Uses { get; set; } = [];

    internal DevicePoolState Copy() => this with { Leases = new(Leases) };

    /// <summary>Returns the state in which the trials have the free devices that are assigned to them.</summary>
    internal DevicePoolState Follow(
        List<Assignment> assignments,
        IReadOnlyCollection<Device> devices,
        DateTimeOffset now
    )
    {
        var next = Copy();
        foreach (var assignment in assignments)
        {
            var trialId = assignment.Request.TrialId;
            if (Leases.TryGetValue(trialId, out var lease) || assignment.Added.Count > 0)
            {
                var token = next.LastToken + 1;
                lease ??= new Lease(trialId, token, []) { Since = now };
                lease = lease.Follow(assignment, token, now);
                next.Leases[trialId] = lease;
                next.LastToken = Math.Max(next.LastToken, lease.Token);
            }
        }

        var waiting =
            from assignment in assignments
            let request = assignment.Request
            where !next.Leases.ContainsKey(request.TrialId)
            let hasTrained = request.HardwareClass is not null
            orderby hasTrained descending, request.Priority descending
            select request;
        next.Waiting = [.. waiting.Take(MaxWaiting)];
        next.Uses = RecentUse.Follow(Uses, next.Leases.Values, assignments, devices, now);
        return next;
    }

    /// <summary>Returns the devices that no trial leases.</summary>
    internal List<Device> FindFree(IEnumerable<Device> devices)
    {
        var leased = Leases.Values.SelectMany(lease => lease.ListHeld()).ToHashSet();
        return [.. devices.Where(device => !leased.Contains(device.Id))];
    }
}
