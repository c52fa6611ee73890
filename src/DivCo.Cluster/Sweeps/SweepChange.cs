using DivCo.Api.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>The result of a change to a sweep.</summary>
/// <param name="Sweep">The sweep after the change. Null if the sweep or trial doesn't exist, or the change was refused.</param>
/// <param name="Refusal">Why the change was refused. Null if it was made.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record SweepChange(Sweep? Sweep, string? Refusal = null)
{
    /// <summary>Files that stay in the folder of a deleted sweep, because divco didn't write them.</summary>
    public IReadOnlyList<string> KeptFiles { get; init; } = [];

    /// <summary>Tells the submitter that an earlier sweep with this id was orphaned or kept, or that trials are lost. Otherwise null.</summary>
    public string? Notice { get; init; }

    /// <summary>True if a submission was refused because another cluster trains the sweep.</summary>
    public bool IsTrainedElsewhere { get; init; }

    /// <summary>What an extension or a resumption does. Null for other changes, and for a repeated request.</summary>
    public ExtensionPlan? Plan { get; init; }

    /// <summary>Size of the files of deleted trials.</summary>
    public long Bytes { get; init; }
}
