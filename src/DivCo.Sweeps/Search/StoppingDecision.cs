namespace DivCo.Sweeps.Search;

/// <summary>The decision about a trial, with the reason.</summary>
/// <param name="Reason">The reason, as shown to users.</param>
public sealed record StoppingDecision(TrialAction Action, string Reason)
{
    /// <summary>The last rung at which the trial was compared with others. The sweep records it. Null for rules without rungs.</summary>
    public int? Rung { get; init; }
}
