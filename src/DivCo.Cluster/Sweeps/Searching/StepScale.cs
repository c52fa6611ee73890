using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The conversion of a trial's steps to the common steps at which its sweep compares trials. These are the steps of the shortest trial that the search
/// can draw. Trials with <c>epochs</c> reach a common step after equally many epochs, whatever their batch size. Other trials keep their steps.
/// </summary>
/// <param name="Ratio">Common steps for each step of the trial.</param>
internal readonly record struct StepScale(double Ratio)
{
    /// <summary>Keeps a rounding error from moving the end of an epoch to another step.</summary>
    private const double Tolerance = 1e-6;

    private static readonly StepScale _same = new(1);
    private static readonly ConditionalWeakTable<SweepSpec, TrialSpec> _shortest = [];

    public bool IsSame => this == _same;

    /// <param name="trial">The complete spec of one of the sweep's trials.</param>
    public static StepScale For(SweepSpec spec, TrialSpec trial) =>
        FindStepsPerEpoch(spec) / EpochFields.CountStepsPerEpoch(trial) is { } ratio ? new(ratio) : _same;

    public static StepScale For(SweepSpec spec, TrialRecord trial) =>
        FindStepsPerEpoch(spec) is null ? _same : For(spec, SweepPlan.Resolve(spec, trial));

    /// <summary>Returns the common step of the first comparison. No trial reaches it with fewer steps of its own.</summary>
    public static int GetMinSteps(SweepSpec spec) => Curves.GetMinSteps(spec.EarlyTerminate, GetShortest(spec).Steps);

    /// <summary>Returns the common steps of an epoch. Null if the trials have no epochs, or are equally long.</summary>
    public static double? FindStepsPerEpoch(SweepSpec spec) =>
        spec.Trial.HasSteps ? null : EpochFields.CountStepsPerEpoch(GetShortest(spec));

    /// <summary>Returns the last common step that the trial has reached at a step of its own.</summary>
    public int ToCommon(int step) => (int)Math.Floor((step * Ratio) + Tolerance);

    /// <summary>Returns the first values at each common step.</summary>
    public IReadOnlyList<StepValues> ToCommon(IReadOnlyList<StepValues> values)
    {
        var scale = this;
        return IsSame
            ? values
            : [.. values.Select(one => one with { Step = scale.ToCommon(one.Step) }).DistinctBy(one => one.Step)];
    }

    /// <summary>Returns the step at which the trial reaches a common step.</summary>
    public int ToOwn(int common) => (int)Math.Ceiling((common / Ratio) - Tolerance);

    private static TrialSpec GetShortest(SweepSpec spec) =>
        spec.Trial.HasSteps ? spec.Trial : _shortest.GetValue(spec, SweepDefaults.ResolveShortest);
}
