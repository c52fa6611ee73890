using DivCo.Formats;

namespace DivCo.Sweeps.Search;

/// <summary>Stops a trial if its best value so far is worse than the median of the others' best values at the same step.</summary>
internal sealed class MedianRule : IStoppingRule
{
    private const int FewestOthers = 4;

    public StoppingDecision Decide(Curves curves, Curve trial)
    {
        if (trial.Values.Count == 0 || trial.Values[^1].Step < curves.MinSteps || trial.Values[^1].Step >= trial.Steps)
        {
            return new StoppingDecision(
                TrialAction.Continue,
                $"isn't compared with the others before {curves.Describe(curves.MinSteps)}"
            );
        }

        var step = trial.Values[^1].Step;
        var others = curves
            .Trials.Where(other =>
                other.Index != trial.Index && other.IsComparableAt(step) && other.ScoreAt(step) is not null
            )
            .Where(other => other.IsLost || other.Values[0].Step <= step) // it may validate less often
            .Select(other => Best(other, step))
            .Order()
            .ToList();
        if (others.Count < FewestOthers)
        {
            return new StoppingDecision(
                TrialAction.Continue,
                $"not compared yet: only {CountText.Format(others.Count, "other trial")} reached {curves.Describe(step)}"
            );
        }

        var own = Best(trial, step);
        var median = others[others.Count / 2];
        var standing =
            $"rank {others.Count(other => other < own) + 1} of {others.Count + 1} at {curves.Describe(step)}";
        return own > median
            ? new StoppingDecision(TrialAction.Stop, $"{standing}, worse than the median")
            : new StoppingDecision(TrialAction.Continue, standing);
    }

    private static double Best(Curve trial, int step) =>
        trial
            .Values.Where(value => value.Step <= step && !double.IsNaN(value.Score))
            .Select(value => value.Score)
            .DefaultIfEmpty(double.PositiveInfinity)
            .Min();
}
