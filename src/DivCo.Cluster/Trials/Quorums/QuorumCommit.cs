namespace DivCo.Cluster.Trials;

/// <summary>
/// The identity of a worker's training state: its last update, and a hash of the state. An update is an optimizer step of one network.
/// </summary>
/// <param name="Epoch">
/// Quorum epoch in which the last update was made. A new epoch begins when a trial forms a new quorum, the set of workers that train it.
/// </param>
/// <param name="Updates">Number of updates since the start of training. Each training step has one or more, depending on the task.</param>
/// <param name="Sha256">SHA-256 of the weights, optimizer moments, running statistics and counters. Empty if the trial doesn't know it yet.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record QuorumCommit(uint Epoch, long Updates, string Sha256)
{
    /// <summary>The untrained state, which every worker can create by itself.</summary>
    public static readonly QuorumCommit Beginning = new(0, 0, "");

    /// <summary>The completed steps, for messages. Null unless a worker has reported this state.</summary>
    public long? Step { get; init; }

    /// <summary>True if the worker has seen that another member has another state after the same update.</summary>
    public bool IsDisputed { get; init; }

    /// <summary>
    /// True for the state of a trial with <c>exact: false</c>. Its workers may have different states after the same update. A new quorum then
    /// continues with one of them, and the other workers copy it.
    /// </summary>
    public bool MayDiffer { get; init; }

    /// <summary>Returns true if states after the same update differ, although they must not. Null stands for a worker without a state.</summary>
    public static bool Disagree(IEnumerable<QuorumCommit?> commits) =>
        commits.Where(commit => commit is { MayDiffer: false }).DistinctBy(commit => commit?.Sha256).Count() > 1;

    /// <summary>
    /// Returns true if this state is newer than the other one. A state of a later quorum epoch is always newer, regardless of the number of updates.
    /// </summary>
    public bool IsAheadOf(QuorumCommit other) => Epoch != other.Epoch ? Epoch > other.Epoch : Updates > other.Updates;

    public bool IsLevelWith(QuorumCommit other) => Epoch == other.Epoch && Updates == other.Updates;

    public override string ToString() =>
        Step is null ? $"update {Updates} (quorum {Epoch})" : $"step {Step} (quorum {Epoch})";
}
