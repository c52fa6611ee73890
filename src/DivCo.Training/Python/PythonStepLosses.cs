using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Diagnosis;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The pure functions that make a trial's history of a loop's numbers. It may return other values in each step.</summary>
internal static class PythonStepLosses
{
    /// <summary>The most curves that a loop may have.</summary>
    public const int MaxCurves = 64;

    private static readonly Dictionary<string, double> _none = [];

    /// <summary>Returns a record with the numbers of a step, and one with the outcome for each optimizer that it has called.</summary>
    /// <param name="step">Counted from 1.</param>
    /// <remarks>Each optimizer counts as an update. So the others, and steps that only accumulate, don't end its streak of skips.</remarks>
    /// <exception cref="ChildException">A metric can't have one of the names, or two curves would get the same.</exception>
    public static IReadOnlyList<UpdateRecord> ListRecords(int step, PythonStepDefinition loop, ChildRecord numbers)
    {
        var calls = numbers.OptimizerSteps;
        var losses = NameMetrics(numbers.Curves, loop.Body);
        var awaitsSkip = calls.Count == 0 && !losses.Values.All(double.IsFinite);
        var isHidden = awaitsSkip || calls.Any(call => call.IsSkipped);
        var whole = new UpdateRecord(
            step,
            loop.Body,
            UpdateOutcome.Applied,
            isHidden ? _none : losses,
            isHidden ? _none : SelectKnown(numbers.Norms),
            SelectKnown(numbers.Rates),
            numbers.LossScale
        );
        var optimizers =
            from call in calls
            group call by string.Join('+', loop.Networks.Intersect(call.Networks)) into own
            select new UpdateRecord(step, own.Key, FindOutcome([.. own]), _none, _none, _none);
        return [whole, .. optimizers];

        Dictionary<string, double> SelectKnown(IReadOnlyDictionary<string, double> values) =>
            values.Where(value => loop.Networks.Contains(value.Key)).ToDictionary();
    }

    /// <exception cref="ChildException">The loop has too many curves.</exception>
    public static void CheckCount(int curves)
    {
        if (curves > MaxCurves)
        {
            throw new ChildException(
                ChildFault.Refused,
                $"the loop has returned {curves} different values; return fewer, so that at most {MaxCurves} are left"
            );
        }
    }

    /// <summary>Returns the metric of a curve: train_NAME, or loss_NAME if it has the name of the loop's body.</summary>
    /// <remarks>The prefixes keep curves apart from validation metrics. A name such as train_loss gets no second train_.</remarks>
    /// <param name="body">The name of the loop's body, which is also that of the loss that we add to Lightning's curves.</param>
    /// <exception cref="ChildException">A metric can't have this name.</exception>
    public static string NameMetric(string curve, string body)
    {
        if (!PythonStepFields.IsMetric(MetricNames.LossPrefix + curve))
        {
            throw new ChildException(
                ChildFault.Refused,
                $"'{Violation.Shorten(curve)}' can't name a curve; use at most {PythonStepFields.MaxNameLength} characters, and no control characters"
            );
        }

        if (curve == body)
        {
            return MetricNames.LossPrefix + curve;
        }

        return curve.StartsWith(MetricNames.TrainPrefix, StringComparison.Ordinal)
            ? curve
            : MetricNames.TrainPrefix + curve;
    }

    private static Dictionary<string, double> NameMetrics(IReadOnlyDictionary<string, double> curves, string body) =>
        curves
            .GroupBy(curve => NameMetric(curve.Key, body))
            .ToDictionary(metric => metric.Key, metric => GetOnly(metric.Key, [.. metric]));

    private static double GetOnly(string metric, KeyValuePair<string, double>[] curves) =>
        curves is [var only]
            ? only.Value
            : throw new ChildException(
                ChildFault.Refused,
                $"{curves[0].Key} and {curves[1].Key} would both be the curve {metric}; rename one of them"
            );

    private static UpdateOutcome FindOutcome(List<OptimizerStep> calls)
    {
        if (calls.Exists(call => call is { IsSkipped: true, HasOverflowed: false }))
        {
            return UpdateOutcome.BadGradient;
        }

        return calls.Exists(call => call.IsSkipped) ? UpdateOutcome.ScaleLowered : UpdateOutcome.Applied;
    }
}
