using DivCo.Api.V1;
using DivCo.Workers;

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

    /// <summary>The spec as the user gave it, with the present places of its images and code. Null to save no places.</summary>
    public SweepSpec? Given { get; init; }

    /// <summary>True to trust the code and the stored files that the sweep already has.</summary>
    public bool TrustsCode { get; init; }

    /// <inheritdoc cref="CoordinatorState.HasUncheckedGoal"/>
    public bool HasUncheckedGoal { get; init; }

    /// <summary>True if the sweep knows its images or its code under other paths than the given ones.</summary>
    internal bool HasNewPlaces => Given is not null && !Given.Equals(Spec);

    internal SweepCall? ParseCall() => Call is null ? null : SweepCall.Parse(Call);
}
