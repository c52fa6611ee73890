using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>Command to copy or load the training state from which the quorum starts, and then to wait.</summary>
/// <param name="Members">The members of the quorum, in ordinal order of their ids. A member's index is its rank.</param>
/// <param name="Rank">Rank of the worker. -1 if the worker isn't a member of the quorum and only lets the members copy its state.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Prepare(Device Member, uint Epoch, IReadOnlyList<Device> Members, int Rank, QuorumSource Source)
    : QuorumCommand(Member, Epoch)
{
    /// <summary>
    /// True if this worker is the quorum's only member. It then trains as soon as it has the state, without waiting for <see cref="Trials.Go"/>.
    /// </summary>
    public bool StartsWithoutGo { get; init; }
}
