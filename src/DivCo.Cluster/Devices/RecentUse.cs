namespace DivCo.Cluster.Devices;

/// <summary>
/// The number of devices that an owner has recently used in a group while another owner waited. It's a mean over time, in which older use counts less.
/// </summary>
/// <param name="Mean">The mean up to the time <paramref name="At"/>.</param>
/// <param name="Present">The devices that count from then on. So the record stays true until a lease or a wait changes, also after a restart.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record RecentUse(string Owner, string Group, double Mean, double Present, DateTimeOffset At)
{
    /// <summary>An owner without devices is forgotten below this mean. It's about a second on one device.</summary>
    internal const double Negligible = 1e-4;

    private static readonly TimeSpan _halfLife = TimeSpan.FromHours(4);

    /// <summary>Returns the part of the mean that the latest time of this length makes up, from 0 to 1.</summary>
    internal static double Weigh(TimeSpan latest) => latest > TimeSpan.Zero ? 1 - Math.Pow(0.5, latest / _halfLife) : 0;

    /// <summary>Returns the uses of all owners after a turn.</summary>
    /// <param name="leases">The leases after that turn.</param>
    internal static List<RecentUse> Follow(
        IEnumerable<RecentUse> before,
        IEnumerable<Lease> leases,
        List<Assignment> assignments,
        IReadOnlyCollection<Device> devices,
        DateTimeOffset now
    )
    {
        var uses = before
            .Where(use => use.Present > 0 || use.Mean > Negligible)
            .Select(use => use with { Mean = use.GetMean(now), Present = 0, At = now })
            .ToDictionary(use => (use.Owner, use.Group));
        var sizes = devices.Where(device => device.Cordon is null).CountBy(device => device.Group).ToDictionary();
        foreach (var group in leases.GroupBy(lease => lease.Devices[0].Group))
        {
            var held = group
                .AggregateBy(
                    lease => lease.Request.Owner,
                    0.0,
                    (sum, lease) => sum + lease.Devices.Count + lease.Cores.Count
                )
                .ToDictionary();

            // While a trial waits, the running ones also answer for the idle devices. Otherwise, a trial
            // with one device would look modest for ever, and keep one that needs all from its turn.
            var waiting = assignments.FindAll(trial =>
                trial.Wait?.Cause == WaitCause.Turn && trial.Request.IsInGroups(group.Key)
            );
            var size = sizes.GetValueOrDefault(group.Key);
            var scale = waiting.Count > 0 ? Math.Max(1, size / held.Values.Sum()) : 1;

            // A range that lacks workers waits too. Otherwise, it would get less than a trial that insists on all of them.
            var growing = assignments.Where(trial => trial.Group == group.Key && trial.CanGrow);
            var delayed = waiting.Concat(growing).Select(trial => trial.Request.Owner).ToHashSet();
            foreach (var (owner, count) in held)
            {
                var mean = uses.GetValueOrDefault((owner, group.Key))?.Mean ?? 0;
                var delaysOthers = delayed.Any(other => other != owner);
                uses[(owner, group.Key)] = new(owner, group.Key, mean, delaysOthers ? scale * count : 0, now);
            }
        }

        return [.. uses.Values];
    }

    internal double GetMean(DateTimeOffset now) => Mean + (Weigh(now - At) * (Present - Mean));
}
