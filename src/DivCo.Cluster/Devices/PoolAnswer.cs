namespace DivCo.Cluster.Devices;

/// <summary>The pool's answer to a <see cref="DeviceRequest"/>.</summary>
/// <param name="Lease">Null if the trial has no devices.</param>
/// <param name="Wait">The reason why the trial has no devices. Null if it has some.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record PoolAnswer(Lease? Lease, DeviceWait? Wait = null)
{
    /// <inheritdoc cref="DeviceRequest.ArrivedAt"/>
    public DateTimeOffset? ArrivedAt { get; init; }

    /// <summary>Ids of the leased devices that are gone, or that have restarted and no longer suit the trial.</summary>
    public IReadOnlyList<string> Lost { get; init; } = [];

    /// <inheritdoc cref="Assignment.Surplus"/>
    public IReadOnlyList<string> Surplus { get; init; } = [];

    /// <inheritdoc cref="Assignment.SurplusTaker"/>
    public string? SurplusTaker { get; init; }

    /// <inheritdoc cref="Assignment.PauseReason"/>
    public string? PauseReason { get; init; }

    /// <inheritdoc cref="Assignment.IsPreempted"/>
    public bool IsPreempted { get; init; }

    internal static PoolAnswer Create(Assignment assignment, Lease? lease)
    {
        if (lease is null)
        {
            return new(null, assignment.Wait) { ArrivedAt = assignment.Request.ArrivedAt };
        }

        var usable = assignment.Held.Concat(assignment.Added.Select(worker => worker[0]));
        return new(lease)
        {
            ArrivedAt = assignment.Request.ArrivedAt,
            Lost = [.. lease.Devices.Where(device => !usable.Contains(device)).Select(device => device.Id)],
            Surplus = assignment.Surplus,
            SurplusTaker = assignment.SurplusTaker,
            PauseReason = assignment.PauseReason,
            IsPreempted = assignment.IsPreempted,
        };
    }

    /// <summary>Returns true if a trial that knows an earlier answer has something new to do.</summary>
    internal bool NeedsActionAfter(PoolAnswer earlier) =>
        Lease != earlier.Lease
        || PauseReason != earlier.PauseReason
        || Lost.Count > earlier.Lost.Count
        || Surplus.Count > earlier.Surplus.Count;
}
