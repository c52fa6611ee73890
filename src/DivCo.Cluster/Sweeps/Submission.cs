using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>A user's request to train a spec under an id.</summary>
/// <param name="Call">The encoded <see cref="SweepCall"/> to save. Null to keep the present one.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Submission(SweepSpec Spec, Requester Requester, byte[]? Call)
{
    /// <summary>Trace context of the caller. Null if the call isn't traced.</summary>
    public string? Trace { get; init; }

    /// <inheritdoc cref="CoordinatorState.Inexact"/>
    public bool Inexact { get; init; }

    /// <summary>Path of the checkpoint that a new sweep starts from. Null if there is none.</summary>
    public string? Source { get; init; }

    internal SweepCall? ParseCall() => Call is null ? null : SweepCall.Parse(Call);
}
