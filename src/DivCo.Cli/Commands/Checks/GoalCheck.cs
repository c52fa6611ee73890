using DivCo.Api.V1;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>Checks a sweep's goal against its loop, as far as that's possible before the training. The first validation shows the rest.</summary>
internal static class GoalCheck
{
    private const int MostNames = 20;

    private const string ValidationAdvice =
        "name one of its results with its direction, as in goal={\"val_loss\": \"minimize\"}";

    /// <summary>Returns the sweep file with the errors and the advice about its goal.</summary>
    /// <param name="curves">The names of the values that the loop's first step has returned. Null if no step has run.</param>
    public static SweepFile Apply(SweepFile file, bool validates, IReadOnlyList<string>? curves)
    {
        if (validates)
        {
            return file.Spec.Goal.Count == 0 ? AdviseGoal(file) : file;
        }

        var complete = file.Resolved.Complete;
        file = file.With(GoalRules.CheckWithoutValidation(complete).Concat(CheckNames(complete, curves)), []);
        var notice =
            $"trials are ranked by {MetricNames.RecentLoss}, {KnownMetrics.Describe(MetricNames.RecentLoss)}; "
            + $"to rank by your validation, pass validate= to divco.Loop, and {ValidationAdvice}";
        return file.Spec.Goal.Count == 0 ? file with { StepSummary = [.. file.StepSummary, notice] } : file;
    }

    private static SweepFile AdviseGoal(SweepFile file)
    {
        if (file.Spec.EarlyTerminate is { HasPatience: true })
        {
            var error =
                $"would watch the training's loss, because the sweep has no goal; for your validation, {ValidationAdvice}";
            return file.With([new("early_terminate.patience", error)], []);
        }

        var warning =
            $"isn't set, so the training's {MetricNames.RecentLoss} chooses the best trial and checkpoint; to rank by your validation, {ValidationAdvice}";
        return file.With([], [new(SweepGoal.Field, warning)]);
    }

    private static IEnumerable<Violation> CheckNames(SweepSpec complete, IReadOnlyList<string>? curves)
    {
        if (curves is null)
        {
            yield break;
        }

        List<string> reported = curves.Count == 0 ? [] : [.. curves, MetricNames.RecentLoss];
        foreach (var name in complete.Goal.Select(metric => metric.Name).Except([.. reported, MetricNames.SamplesPerS]))
        {
            var choice =
                reported.Count == 0
                    ? "it reports nothing"
                    : $"choose one of {CountText.List(reported, MostNames)}{NearestKey.Suggest(name, reported)}";
            yield return new(
                SweepGoal.Field,
                $"the module doesn't report {name}; {choice}. A loop must return its loss, from its first step on. "
                    + "For a metric that only some steps compute, pass validate= to divco.Loop"
                    + PythonStepFields.AdviseBuiltInGoal(name)
            );
        }
    }
}
