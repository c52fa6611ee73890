using DivCo.Protocol.V1;

namespace DivCo.Protocol.Search;

/// <summary>The information that a stopping rule has.</summary>
/// <param name="Trials">All trials, sorted by index.</param>
/// <param name="MinSteps">Steps that a trial makes before it's first compared with others.</param>
/// <param name="Eta">One in this many trials continues from each rung, which is a step at which trials are compared.</param>
/// <param name="CheckpointEvery">Trials can be compared and paused at multiples of this many steps.</param>
public sealed record Curves(IReadOnlyList<Curve> Trials, int MinSteps, int Eta, int CheckpointEvery)
{
    /// <summary>Returns the <see cref="MinSteps"/> of trials with so many steps.</summary>
    public static int GetMinSteps(EarlyTerminate rule, int steps) =>
        rule.HasMinSteps ? rule.MinSteps : Math.Max(1, steps / 9);

    /// <param name="spec">A spec with early_terminate, whose defaults are set.</param>
    /// <param name="every">See <see cref="CheckpointEvery"/>.</param>
    public static Curves Create(SweepSpec spec, IReadOnlyList<Curve> trials, int every) =>
        new(trials, GetMinSteps(spec.EarlyTerminate, spec.Trial.Steps), spec.EarlyTerminate.Eta, every);
}
