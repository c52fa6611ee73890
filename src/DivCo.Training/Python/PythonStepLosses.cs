using DivCo.Training.Children;
using DivCo.Training.Diagnosis;

namespace DivCo.Training.Python;

/// <summary>The pure functions that make a trial's history of a loop's numbers. It may return other values in each step.</summary>
internal static class PythonStepLosses
{
    private static readonly Dictionary<string, double> _none = [];

    /// <summary>Returns a record with the numbers of a step, and one with the outcome for each optimizer that it has called.</summary>
    /// <param name="step">Counted from 1.</param>
    /// <remarks>Each optimizer counts as an update. So the others, and steps that only accumulate, don't end its streak of skips.</remarks>
    public static IReadOnlyList<UpdateRecord> ListRecords(int step, PythonStepDefinition loop, ChildRecord numbers)
    {
        var calls = numbers.OptimizerSteps;
        var losses = numbers.Curves;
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

    private static UpdateOutcome FindOutcome(List<OptimizerStep> calls)
    {
        if (calls.Exists(call => call is { IsSkipped: true, HasOverflowed: false }))
        {
            return UpdateOutcome.BadGradient;
        }

        return calls.Exists(call => call.IsSkipped) ? UpdateOutcome.ScaleLowered : UpdateOutcome.Applied;
    }
}
