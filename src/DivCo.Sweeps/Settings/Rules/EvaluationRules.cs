using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Checks the settings of evaluations, for all values that the search can draw. Evaluations must happen at checkpoints, and compute
/// the sweep's metrics.
/// </summary>
internal static class EvaluationRules
{
    private const string Every = "evaluation.every";

    public static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space) =>
        (
            spec.Trial.Evaluation is null
                ? [CheckNeedsEvaluation(spec)]
                : spec.Goal.Select(metric => CheckMetric(metric, space)).Prepend(CheckInterval(space))
        ).OfType<Violation>();

    private static Violation? CheckNeedsEvaluation(SweepSpec spec) =>
        TrainingWay.Of(spec).IsEvaluated(spec.Goal[0].Name)
            ? new(
                SweepGoal.Field,
                $"{spec.Goal[0].Name} needs evaluation, which the trials don't have; write evaluation: {{}} below trial"
            )
            : null;

    /// <summary>Checks that trials have the metric. Some metrics need a data set with known modes.</summary>
    private static Violation? CheckMetric(Metric metric, FieldValues space) =>
        metric.Name is MetricNames.ModeCoverage or MetricNames.ModeHits
        && space.Corners.Select(KnownDataset.Of).FirstOrDefault(set => set is { HasModes: false }) is { } other
            ? new(
                SweepGoal.Field,
                $"{metric.Name} exists only with dataset.name: {string.Join(" and ", KnownDataset.Names(set => set.HasModes))}, not with {other.Name}; use coverage"
            )
            : null;

    private static Violation? CheckInterval(FieldValues space) =>
        (
            from every in space.Integers(Every)
            from checkpoint in space.Integers(CheckpointSteps.Path)
            where every > 0 && checkpoint > 0 && every % checkpoint != 0
            select new Violation(
                space.FieldOf(Every),
                $"{every} is not a multiple of checkpoint.every {checkpoint}, but only checkpoints are evaluated; "
                    + $"use {((every / checkpoint) + 1) * checkpoint}"
            )
        ).FirstOrDefault();
}
