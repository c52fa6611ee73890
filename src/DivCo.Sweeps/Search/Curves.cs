using DivCo.Api.V1;

namespace DivCo.Sweeps.Search;

/// <summary>The information that a stopping rule has.</summary>
/// <param name="Trials">All trials, sorted by index.</param>
/// <param name="MinSteps">Steps that a trial makes before it's first compared with others.</param>
/// <param name="Eta">One in this many trials continues from each rung, which is a step at which trials are compared.</param>
/// <param name="CheckpointEvery">Trials can be compared and paused at multiples of this many steps.</param>
public sealed record Curves(IReadOnlyList<Curve> Trials, int MinSteps, int Eta, int CheckpointEvery)
{
    /// <summary>The steps of an epoch, if the curves were scaled to equal epochs. Null if they have the trials' own steps.</summary>
    public double? StepsPerEpoch { get; init; }

    /// <summary>Returns the <see cref="MinSteps"/> of a search whose shortest trial has so many steps.</summary>
    public static int GetMinSteps(EarlyTerminate rule, int steps) =>
        rule.HasMinSteps ? rule.MinSteps : Math.Max(1, steps / 9);

    /// <summary>Names a step of the curves for users, such as "step 200" or "epoch 3".</summary>
    public string Describe(int step) =>
        StepsPerEpoch is { } length ? $"epoch {(step / length).ToString("0.##")}" : $"step {step}";

    /// <summary>Names the step of the value with which a trial counts at a rung.</summary>
    public string Describe(Curve trial, int rung) =>
        Describe(trial.Values.Select(value => value.Step).FirstOrDefault(step => step >= rung, rung));
}
