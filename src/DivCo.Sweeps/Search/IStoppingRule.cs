namespace DivCo.Sweeps.Search;

/// <summary>
/// Decides at each checkpoint whether a trial continues. Implementations are pure: the same progress always gives the same decision.
/// </summary>
public interface IStoppingRule
{
    /// <summary>Decides whether a running or paused trial continues, from its own progress and that of the others.</summary>
    StoppingDecision Decide(Curves curves, Curve trial);
}

/// <summary>A stopping rule that users can choose.</summary>
/// <param name="Name">Name in sweep files.</param>
/// <param name="Help">A few words on how the rule works.</param>
public sealed record StoppingRule(string Name, string Help, IStoppingRule Rule);
