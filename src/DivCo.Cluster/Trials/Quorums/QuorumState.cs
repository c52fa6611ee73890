using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The stored state of a trial's quorum, the set of workers that train it together. The trial saves it by compare-and-swap
/// before it sends commands to the workers. So if two silos lead the same trial, only one of them can continue.
/// </summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record QuorumState
{
    /// <summary>Number of the current quorum epoch. It increases whenever a new quorum forms. Workers refuse commands of older epochs.</summary>
    public uint Epoch { get; init; }

    public QuorumPhase Phase { get; init; }

    /// <summary>Devices whose workers are asked to halt before the next quorum forms, in ordinal order of their ids.</summary>
    public IReadOnlyList<Device> Candidates { get; init; } = [];

    /// <summary>
    /// Devices that train the trial, in ordinal order of their ids. A device's index is its
    /// rank. While a new quorum forms, these are still the members of the previous one.
    /// </summary>
    public IReadOnlyList<Device> Members { get; init; } = [];

    /// <summary>
    /// The training state from which the quorum started. While a new quorum forms, this is still the state from which the previous quorum started.
    /// </summary>
    public QuorumSource? Source { get; init; }

    /// <summary>
    /// Id of a device that the next quorum leaves out, because it lost connections to
    /// its peers or didn't receive the state in time. Null if no device is left out.
    /// </summary>
    public string? LeftOut { get; init; }

    /// <summary>The devices that quorums have left out lately, once for each time. Each entry doubles a device's wait before it may join again.</summary>
    public IReadOnlyList<Device> FailedJoins { get; init; } = [];

    /// <summary>
    /// Number of consecutive quorums that ended because a worker failed or states
    /// differed. Progress in between resets it to 0. Lost silos don't count.
    /// </summary>
    public int Failures { get; init; }

    /// <summary>Time at which this phase began. It's used only for timeouts, which decide when to continue without a worker.</summary>
    public DateTimeOffset Since { get; init; }

    /// <summary>A worker's progress in reading images, when it last moved <see cref="Since"/>. Null if none has.</summary>
    public string? Reading { get; init; }

    /// <summary>The reason for this phase, as shown to users.</summary>
    public string Reason { get; init; } = "";
}
