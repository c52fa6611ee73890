using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Early stopping: halts trials that are worse than others, and resumes paused trials that turn out to be good enough. Pure functions.
/// </summary>
internal static class EarlyStopping
{
    /// <summary>Applies the stopping rule to every trial with a new checkpoint.</summary>
    public static CoordinatorState ApplyRule(CoordinatorState state)
    {
        if (FindRule(state.Spec!) is not { } rule || !state.Trials.Any(IsDue))
        {
            return state;
        }

        var curves = TrialScores.BuildCurves(state);
        var due = state.Trials.Where(IsDue);
        return state.With(
            due.Select(trial => Apply(state.Spec!, trial, rule.Decide(curves, curves.Trials[trial.Index])))
        );
    }

    /// <summary>
    /// Resumes the best paused trial that the stopping rule lets continue. Looks first at the highest
    /// rung (a step at which trials are compared). Returns null if all paused trials have to wait.
    /// </summary>
    public static CoordinatorState? Promote(CoordinatorState state)
    {
        if (FindRule(state.Spec!) is not { } rule || state.Trials.All(trial => trial.Phase != TrialPhase.Paused))
        {
            return null;
        }

        var curves = TrialScores.BuildCurves(state);
        var rungs = curves
            .Trials.Where(curve => curve.IsPaused && !curve.IsLost)
            .GroupBy(curve => curve.Rung)
            .OrderByDescending(rung => rung.Key);
        foreach (var rung in rungs)
        {
            foreach (var curve in rung.OrderBy(curve => curve.ScoreAt(rung.Key)).ThenBy(curve => curve.Index))
            {
                var verdict = rule.Decide(curves, curve);
                if (verdict.Action == TrialAction.Continue)
                {
                    return Resume(state, state.Trials[curve.Index], verdict);
                }

                // If the best trial at this rung has to wait here, all others at this rung have to wait
                // too. If it has passed this rung and waits at a later one, check the next best trial.
                if (verdict.Rung is null || verdict.Rung == curve.Rung)
                {
                    break;
                }
            }
        }

        return null;
    }

    /// <summary>
    /// Returns false for a trial that always trains to its end, and that no other is compared with. A baseline often leads
    /// early, and would then end all trials that it's meant to be compared with. If repeats were halted, only their good seeds would count.
    /// </summary>
    public static bool Competes(TrialRecord trial) => trial.Repeats is null && !Baseline.Matches(trial.Parameters);

    /// <summary>Returns the sweep's stopping rule. Null if there is none.</summary>
    private static IStoppingRule? FindRule(SweepSpec spec) =>
        StoppingRules.ComparesTrials(spec) ? StoppingRules.Get(spec.EarlyTerminate.Type) : null;

    private static CoordinatorState Resume(CoordinatorState state, TrialRecord trial, StoppingDecision verdict)
    {
        var resumed = SweepControl.Queue(trial, $"resumed: {verdict.Reason}") with
        {
            StoppingReason = verdict.Reason,
            Rung = GetOwnRung(state.Spec!, trial, verdict),
        };
        return state.With([resumed]);
    }

    /// <summary>Returns the rung in the trial's own steps, because an extension of the search may change the common ones.</summary>
    private static int GetOwnRung(SweepSpec spec, TrialRecord trial, StoppingDecision verdict) =>
        verdict.Rung is { } rung ? StepScale.For(spec, trial).ToOwn(rung) : trial.Rung;

    private static TrialRecord Apply(SweepSpec spec, TrialRecord trial, StoppingDecision verdict)
    {
        var updated = trial with
        {
            LastCheckedStep = trial.Values[^1].Step,
            StoppingReason = verdict.Reason,
            Rung = GetOwnRung(spec, trial, verdict),
        };
        return verdict.Action == TrialAction.Continue
            ? updated
            : updated with
            {
                Stop = true,
                Halt = verdict.Action == TrialAction.Pause ? TrialHalt.Pause : TrialHalt.Stop,
                PrunedAt = verdict.Rung is null
                    ? updated.LastCheckedStep
                    : trial.Values.First(values => values.Step >= updated.Rung).Step,
            };
    }

    /// <summary>Returns true if the stopping rule has to evaluate a new checkpoint of a trial.</summary>
    private static bool IsDue(TrialRecord trial) =>
        trial.Phase.IsLive()
        && !trial.Stop
        && trial.Values is [.., { IsClosing: false } last]
        && last.Step > trial.LastCheckedStep
        && Competes(trial);
}
