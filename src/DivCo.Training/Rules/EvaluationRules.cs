using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Rules;

/// <summary>
/// Checks the settings of evaluations, for all values that the search can draw. Evaluations must happen at checkpoints, end before the next
/// checkpoint, and compute the sweep's metrics.
/// </summary>
internal static class EvaluationRules
{
    private const string Every = "evaluation.every";
    private const string CheckpointEvery = "checkpoint.every";
    private const string ImagesPerStep = "evaluation.images_per_step";

    public static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space) =>
        (
            spec.Trial.Evaluation is null
                ? [CheckNeedsEvaluation(spec)]
                : new[] { CheckInterval(space), CheckDuration(space) }.Concat(
                    GoalRules.MetricsOf(spec).Select(metric => CheckMetric(metric, space))
                )
        ).OfType<Violation>();

    private static Violation? CheckNeedsEvaluation(SweepSpec spec) =>
        MetricNames.IsEvaluated(spec.Metric.Name)
            ? new(
                "metric.name",
                $"{spec.Metric.Name} needs evaluation, which the trials don't have; write evaluation: {{}} below trial"
            )
            : null;

    /// <summary>Checks that trials have the metric. Some metrics need a data set with known modes.</summary>
    private static Violation? CheckMetric((string Field, string Name) metric, FieldValues space) =>
        metric.Name is MetricNames.ModeCoverage or MetricNames.ModeHits
        && space.Corners.Select(KnownDataset.Of).FirstOrDefault(set => set is { HasModes: false }) is { } other
            ? new(
                metric.Field,
                $"{metric.Name} exists only with dataset.name: {string.Join(" and ", KnownDataset.Names(set => set.HasModes))}, not with {other.Name}; use coverage"
            )
            : null;

    private static Violation? CheckInterval(FieldValues space) =>
        (
            from every in space.Integers(Every)
            from checkpoint in space.Integers(CheckpointEvery)
            where every > 0 && checkpoint > 0 && every % checkpoint != 0
            select new Violation(
                space.FieldOf(Every),
                $"{every} is not a multiple of checkpoint.every {checkpoint}, but only checkpoints are evaluated; "
                    + $"use {((every / checkpoint) + 1) * checkpoint}"
            )
        ).FirstOrDefault();

    /// <summary>
    /// Checks that an evaluation ends before the next checkpoint. An evaluation generates <c>evaluation.samples</c> images, and half as many again
    /// for metrics that compare pairs of images. The rule assumes the worst case, in which each step generates only half of <c>images_per_step</c>.
    /// </summary>
    private static Violation? CheckDuration(FieldValues space)
    {
        long samples = space.Corners.Max(trial => trial.Evaluation.Samples);
        long images = Math.Max(1, space.Corners.Min(trial => trial.Evaluation.ImagesPerStep));
        long checkpoint = space.Corners.Min(trial => trial.Checkpoint.Every);
        var steps = (3 * samples / images) + 1;
        var isOnlyAtEnd = space.Corners.All(trial => trial.Evaluation.Every >= trial.Steps);
        return steps <= checkpoint || isOnlyAtEnd
            ? null
            : new(
                space.FieldOf(ImagesPerStep),
                $"with {CountText.Format(images, "image")} per step, an evaluation of {samples} samples takes up to {steps} steps, "
                    + $"but the next checkpoint follows after {checkpoint} steps; use {(3 * samples / Math.Max(1, checkpoint - 1)) + 1} or more, or fewer evaluation.samples"
            );
    }
}
