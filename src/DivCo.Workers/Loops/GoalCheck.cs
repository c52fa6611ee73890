using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>Checks a sweep's goal against its loop, as far as that's possible before the training. The first validation shows the rest.</summary>
internal static class GoalCheck
{
    private const int MostNames = 20;

    private const string ValidationAdvice =
        "name one of its results with its direction, as in goal={\"val_loss\": \"minimize\"}";

    /// <summary>The names that mean a loop's whole loss: two keys of a dictionary, a single result, and Lightning's loss.</summary>
    private static readonly string[] _losses = ["loss", "train_loss", "loss_training_step"];

    /// <summary>Returns true for a search that names no goal.</summary>
    public static bool IsSearchWithoutGoal(ResolvedSpec spec) =>
        spec.Given.Goal.Count == 0 && TrialCount.IsSearch(spec.Complete);

    /// <summary>Returns the sweep with the errors and the advice about its goal.</summary>
    /// <param name="first">Null if no step has run.</param>
    public static CheckedSweep Apply(CheckedSweep sweep, bool validates, FirstStep? first)
    {
        var complete = sweep.Resolved.Complete;
        if (!validates)
        {
            sweep = sweep.With(GoalRules.CheckWithoutValidation(complete), []);
        }

        var hasPatience = sweep.Spec.EarlyTerminate is { HasPatience: true };
        if (sweep.Spec.Goal.Count > 0)
        {
            return validates ? sweep : sweep.With(CheckNames(complete, first?.Curves), []);
        }

        if (validates && hasPatience)
        {
            var error =
                $"would watch the training's loss, because the sweep has no goal; for your validation, {ValidationAdvice}";
            return sweep.With([new("early_terminate.patience", error)], []);
        }

        var needsGoal = IsSearchWithoutGoal(sweep.Resolved) || (hasPatience && first is not null);
        if (needsGoal && ExplainDoubt(validates, first) is { } doubt)
        {
            return Refuse(sweep, doubt);
        }

        var notice = validates
            ? $"the sweep has no goal, so its result is the last checkpoint; for that of the best validation, {ValidationAdvice}"
            : $"trials are ranked by {MetricNames.RecentLoss}, {KnownMetrics.Describe(MetricNames.RecentLoss)}; "
                + $"to rank by your validation, pass validate= to divco.Loop, and {ValidationAdvice}";
        return validates || needsGoal ? sweep with { StepSummary = [.. sweep.StepSummary, notice] } : sweep;
    }

    /// <summary>Returns the sweep of a loop that this machine couldn't even create.</summary>
    public static CheckedSweep RefuseIfUnknown(CheckedSweep sweep) =>
        IsSearchWithoutGoal(sweep.Resolved) ? Refuse(sweep, ExplainDoubt(validates: false, first: null)!) : sweep;

    /// <summary>Returns the error for an extension that turns a single training into a search without a goal. It runs no step that could show the loss.</summary>
    /// <returns>Null if the extension doesn't do that.</returns>
    public static string? CheckNewSearch(ResolvedSpec asked, SweepSpec stored) =>
        IsSearchWithoutGoal(asked) && !TrialCount.IsSearch(stored)
            ? $"{SweepGoal.Field}: is missing, and a search needs one; {FormatAdvice(MetricNames.RecentLoss)}"
            : null;

    private static CheckedSweep Refuse(CheckedSweep sweep, string doubt) =>
        sweep with
        {
            Refusals = [new(SweepGoal.Field, $"is missing, and {doubt}")],
        };

    /// <summary>Returns why a loop's loss may not be what its search should optimise, with the line to add. Null if it clearly is.</summary>
    private static string? ExplainDoubt(bool validates, FirstStep? first)
    {
        if (validates)
        {
            return $"divco can't know which result of your validation should rank the trials; {FormatAdvice("val_loss")}";
        }

        var ownName = first?.Curves.FirstOrDefault(_losses.Contains) ?? "NAME";
        var ofTraining =
            $"{FormatAdvice(ownName)}. For the mean of the first value over the last tenth of the steps, name {MetricNames.RecentLoss}";
        return first switch
        {
            null => $"this machine couldn't run a step to see what your loop returns; {ofTraining}",
            { Curves: [] } =>
                $"your loop returns no number that could rank the trials; return its loss, or pass validate= to divco.Loop, and {FormatAdvice("val_loss")}",
            { Optimizers: not 1 } =>
                $"your loop has {first.Optimizers} optimizers, so none of its losses says which trial is best; pass validate= to divco.Loop, and {FormatAdvice("val_loss")}",
            { Curves: [var name, ..] } when !_losses.Contains(name) =>
                $"your loop returns {CountText.List([.. first.Curves], MostNames)}, of which the first isn't called loss; {ofTraining}",
            _ => null,
        };
    }

    private static string FormatAdvice(string name) =>
        $"add the metric with its direction, as in goal={{\"{name}\": \"minimize\"}} (in a sweep file, goal: {{{name}: minimize}})";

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
                $"the loop doesn't report {name}; {choice}. A loop must return its loss, from its first step on. "
                    + "For a metric that only some steps compute, pass validate= to divco.Loop"
                    + PythonStepFields.AdviseBuiltInGoal(name)
            );
        }
    }

    /// <summary>The facts from the rehearsal of a loop's first step.</summary>
    /// <param name="Curves">The names of the values that it has returned.</param>
    public sealed record FirstStep(IReadOnlyList<string> Curves, int Optimizers);
}
