using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks that metrics, early termination, repeats and the order of results fit together.</summary>
public static class GoalRules
{
    private const int MostMetrics = 4;

    /// <summary>Losses that only some trials report, each with its condition.</summary>
    private static readonly (string Metric, string When, Func<TrialSpec, bool> IsIn)[] _reported =
    [
        .. from objective in Objectives.All
        select (
            objective.Metric,
            $"{objective.Weight} above 0, which diversity_loss: {objective.Name} has by default",
            (Func<TrialSpec, bool>)(trial => objective.IsIn(trial) && objective.WeightIn(trial) > 0)
        ),
        (MetricNames.LossR1, "r1 above 0", trial => trial.R1 > 0),
        (MetricNames.LossL1, "task: paired", trial => trial.Task == TaskKinds.Paired),
        (MetricNames.LossCycle, "task: unpaired and lambda_l1 above 0", trial =>
            FieldConditions.Domains.Holds(trial) && trial.LambdaL1 > 0
        ),
        (MetricNames.SpreadRatio, "task: paired", trial => trial.Task == TaskKinds.Paired),
        (MetricNames.TargetError, "task: paired", trial => trial.Task == TaskKinds.Paired),
        (MetricNames.NearestError, "task: paired", trial => trial.Task == TaskKinds.Paired),
        (MetricNames.LossKl, "an encoder of latents: task: paired or unpaired", FieldConditions.LatentEncoder.Holds),
    ];

    /// <inheritdoc cref="TrainingWay.FindPeriod"/>
    private delegate int PeriodFinder(TrialSpec trial, IEnumerable<Metric> metrics);

    /// <summary>Checks that <c>early_terminate</c> gets enough checkpoints from a loop without a validation.</summary>
    /// <param name="complete">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static IEnumerable<Violation> CheckWithoutValidation(SweepSpec complete)
    {
        var space = new FieldValues(complete);
        return CheckRungs(complete, space, FindPeriod).Concat(CheckPatience(complete, space, FindPeriod));

        static int FindPeriod(TrialSpec trial, IEnumerable<Metric> _) => trial.Checkpoint.Every;
    }

    internal static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space) =>
        CheckMetrics(spec)
            .Concat(CheckRungs(spec, space, TrainingWay.Of(spec).FindPeriod))
            .Concat(CheckPatience(spec, space, TrainingWay.Of(spec).FindPeriod))
            .Concat(CheckRepeats(spec));

    /// <summary>Checks that a built-in task reports the metrics of its goals.</summary>
    internal static IEnumerable<Violation> CheckReported(SweepSpec spec, FieldValues space) =>
        from entry in spec.Goal
        from loss in _reported
        where loss.Metric == entry.Name && !space.Corners.Any(loss.IsIn)
        select new Violation(
            SweepGoal.Field,
            $"{entry.Name} is only reported by trials with {loss.When}; this sweep has none, so choose another metric, such as {MetricNames.ImageDistance}"
        );

    private static IEnumerable<Violation> CheckMetrics(SweepSpec spec)
    {
        var metrics = spec.Goal;
        if (metrics.Count > MostMetrics)
        {
            yield return new(SweepGoal.Field, $"has {metrics.Count} metrics; list at most {MostMetrics}");
        }

        for (var k = 0; k < metrics.Count; k++)
        {
            if (
                (SearchRules.CheckMetric(SweepGoal.Field, metrics[k].Name, spec) ?? CheckDirection(metrics[k])) is
                { } unknown
            )
            {
                yield return unknown;
            }
            else if (metrics.Take(k).Any(other => other.Name == metrics[k].Name))
            {
                yield return new(SweepGoal.Field, $"{metrics[k].Name} is listed twice; remove one");
            }
            else if (k > 0 && TrainingWay.Of(spec).IsEvaluated(metrics[k].Name) && spec.Trial.Evaluation is null)
            {
                yield return new(
                    SweepGoal.Field,
                    $"{metrics[k].Name} needs evaluation, which the trials don't have; write evaluation: {{}} below trial"
                );
            }
        }
    }

    private static Violation? CheckDirection(Metric metric)
    {
        if (metric.HasDirection)
        {
            return SearchRules.OneOf(
                SweepGoal.Field,
                metric.Direction,
                [SweepSpecRules.Minimize, SweepSpecRules.Maximize]
            );
        }

        var name = Violation.Shorten(metric.Name);
        return new(
            SweepGoal.Field,
            $"your own metric {name} needs a direction; write goal: {{{name}: minimize}} or goal: {{{name}: maximize}}"
        );
    }

    /// <summary>Checks that trials reach a rung, which is a checkpoint with the metric, before they end.</summary>
    private static IEnumerable<Violation> CheckRungs(SweepSpec spec, FieldValues space, PeriodFinder findPeriod)
    {
        if (spec.EarlyTerminate is not { } rule || !StoppingRules.ComparesTrials(spec))
        {
            yield break;
        }

        if (spec.Order == SweepSpecRules.LogicalOrder)
        {
            yield return new(
                "order",
                "logical can't be combined with early_terminate, which depends on the progress of all trials at that moment; remove one of the two"
            );
        }

        long every = space.Corners.Max(trial => findPeriod(trial, spec.Goal));
        var steps = space.Corners.Min(trial => trial.Steps);
        var first = (Math.Max(rule.HasMinSteps ? rule.MinSteps : 1, 1) + every - 1) / every * every;
        if (first >= steps)
        {
            yield return new(
                rule.HasMinSteps ? "early_terminate.min_steps" : "early_terminate",
                $"no checkpoint has {spec.Goal[0].Name} before the trials end: the first one is at step {first}, and trials end at step {steps}; "
                    + $"lower {(Evaluated(spec) ? "evaluation.every" : "checkpoint.every")}{(rule.HasMinSteps ? " or min_steps" : "")}, or remove early_terminate"
            );
        }
    }

    /// <summary>Checks that the patience can run out before the longest trial ends.</summary>
    private static IEnumerable<Violation> CheckPatience(SweepSpec spec, FieldValues space, PeriodFinder findPeriod)
    {
        if (spec.EarlyTerminate is { HasMinDelta: true, HasPatience: false })
        {
            yield return new(
                "early_terminate.min_delta",
                "only counts with early_terminate.patience; add that, or remove it"
            );
        }

        if (spec.EarlyTerminate is not { Patience: > 0 } rule)
        {
            yield break;
        }

        var isEvaluated = TrainingWay.Of(spec).IsEvaluated(spec.Goal[0].Name);
        var most = space.Corners.Max(CountCheckpoints);
        if (most <= rule.Patience)
        {
            yield return new(
                "early_terminate.patience",
                $"{rule.Patience} can't end a trial early, because that takes {rule.Patience + 1L} values of {spec.Goal[0].Name} before the last step, and a trial gets {most}; "
                    + $"lower it or {(isEvaluated ? "evaluation.every" : CheckpointSteps.Path)}, or train longer"
            );
        }

        int CountCheckpoints(TrialSpec trial) => (trial.Steps - 1) / findPeriod(trial, [spec.Goal[0]]);
    }

    private static IEnumerable<Violation> CheckRepeats(SweepSpec spec)
    {
        if (spec.Confirm && spec.Parameters.Keys.All(path => path == "seed"))
        {
            yield return new(
                "confirm",
                "compares two settings, but the sweep has only one; add parameters to search, or remove confirm"
            );
        }

        if (spec.Confirm && spec.Limits.MaxTrials > SweepLimits.MaxTrials - TrialCount.Repeats)
        {
            yield return new(
                "confirm",
                $"would add {TrialCount.Repeats} trials to the {spec.Limits.MaxTrials} of limits.max_trials, but a sweep may have {SweepLimits.MaxTrials}; search fewer"
            );
        }
    }

    private static bool Evaluated(SweepSpec spec) =>
        spec.Goal.Any(metric => TrainingWay.Of(spec).IsEvaluated(metric.Name));
}
