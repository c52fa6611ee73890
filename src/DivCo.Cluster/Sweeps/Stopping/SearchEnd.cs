using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure functions that end a search at <c>limits.target</c> or <c>limits.max_stagnation_trials</c>. Trials that have started train to their end.</summary>
internal static class SearchEnd
{
    /// <summary>Stops the drawn trials that haven't started when the search ends. If a user changes the limit, they are queued again.</summary>
    public static CoordinatorState Apply(CoordinatorState state) =>
        Explain(state) is { } reason
            ? TimeLimits.Halt(
                state,
                trial => trial is { Phase: TrialPhase.Queued, StartedAt: null, Step: 0, Repeats: null },
                reason
            )
            : state;

    /// <summary>Returns why the search draws no more trials. Null if it goes on. Of several metrics, the first one counts.</summary>
    public static string? Explain(CoordinatorState state)
    {
        var limits = state.Spec!.Limits;
        if (!limits.HasTarget && !limits.HasMaxStagnationTrials)
        {
            return null;
        }

        var metric = state.Spec.Goal[0];
        var ended = state.Trials.Where(trial => trial.Repeats is null && HasResult(state, trial)).ToList();
        var finished =
            from trial in ended
            let values = TrialRanking.ValuesOf(state, trial)
            where values is not null && TrialRanking.IsWhole(state, trial, values)
            select new { trial.Index, Score = TrialScores.ToScore(metric, values.Values[0]) };
        if (finished.MinBy(trial => trial.Score) is not { } best)
        {
            return null;
        }

        if (limits.HasTarget && best.Score <= TrialScores.ToScore(metric, limits.Target))
        {
            return FormattableString.Invariant($"trial {best.Index} has reached limits.target ({limits.Target})");
        }

        var later = ended.Count(trial => trial.Index > best.Index);
        return limits.HasMaxStagnationTrials && later >= limits.MaxStagnationTrials
            ? $"reached limits.max_stagnation_trials ({limits.MaxStagnationTrials}): {CountText.Format(later, "trial")} after trial {best.Index} found nothing better"
            : null;
    }

    /// <summary>Returns false for a trial that says nothing about its settings yet, for example because a user has stopped it.</summary>
    private static bool HasResult(CoordinatorState state, TrialRecord trial) =>
        !trial.Phase.IsLive()
        && (
            trial
                is { Phase: TrialPhase.Succeeded }
                    or { Halt: TrialHalt.Pause or TrialHalt.Stop }
                    or { Collapse.Found: not null }
            || TimeLimits.IsOver(state, trial)
        );
}
