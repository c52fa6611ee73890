namespace DivCo.Cluster.Trials;

/// <summary>
/// The timeouts of a trial's quorum. They only determine when the trial continues without a worker. Correctness doesn't depend on them.
/// </summary>
/// <param name="Halt">Maximum time for reachable workers to halt.</param>
/// <param name="Sync">Maximum time for members that are new or behind to receive the state, and for its only holder to halt.</param>
/// <param name="Silence">Time after which a member that doesn't answer at all counts as lost.</param>
/// <param name="Settle">Minimum time that a quorum trains before it may be interrupted to add a worker.</param>
internal sealed record QuorumTimeouts(TimeSpan Halt, TimeSpan Sync, TimeSpan Silence, TimeSpan Settle)
{
    public static readonly QuorumTimeouts Default = new(
        TimeSpan.FromSeconds(3),
        TimeSpan.FromMinutes(5),
        TimeSpan.FromSeconds(5),
        TimeSpan.FromSeconds(5)
    );
}
