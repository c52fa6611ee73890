using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The part of a plan that says which trials will train.</summary>
internal static class PlannedTraining
{
    /// <param name="continued">The existing trials that will train on, as they are before the change.</param>
    public static ExtensionPlan Create(List<TrialRecord> continued, int newTrials)
    {
        var plan = new ExtensionPlan { ContinuedTrials = continued.Count, NewTrials = newTrials };
        if (continued.Count > 0)
        {
            var states = continued.CountBy(trial => trial.State).Select(one => $"{one.Value} {one.Key.Describe()}");
            plan.Effects.Add(
                $"It continues {CountText.Format(continued.Count, "trial")}: {string.Join(", ", states)}."
            );
        }

        if (newTrials > 0)
        {
            plan.Effects.Add($"It trains up to {CountText.Format(newTrials, "new trial")}.");
        }

        return plan;
    }

    /// <summary>Returns the most trials that a sweep will still create.</summary>
    public static int CountNew(CoordinatorState state)
    {
        var searched = TrialSearch.HasDrawnAll(state)
            ? 0
            : TrialSearch.MaxSearched(state) - TrialSearch.CountSearched(state);
        var repeats = TrialList.From(state.Trials).RepeatCount;
        return searched + Confirmation.CountPlanned(state) - repeats;
    }
}
