using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The pure function that says what resuming a sweep or a trial will do. The coordinator resumes nothing that it refuses.</summary>
internal static class ResumptionPlanner
{
    /// <summary>Returns the plan, or the reason for refusing the request.</summary>
    /// <param name="trial">Null for the whole sweep.</param>
    /// <param name="needsRepair">True if the trial has succeeded, but its last checkpoint is gone or damaged.</param>
    public static (ExtensionPlan? Plan, string? Refusal) Plan(
        CoordinatorState state,
        int? trial,
        Requester requester,
        bool inexact = false,
        bool needsRepair = false
    )
    {
        var decided = SweepControl.Resume(state, trial, trace: null, inexact, needsRepair);
        var (next, refusal) = decided.Next is { } wanted
            ? OperatorHold.Apply(state, wanted, trial, requester)
            : decided;
        if (next is null)
        {
            return (null, refusal);
        }

        // Without queued trials, only the sweep's next decision shows whether any will train.
        var after = next.Live().Any() ? next : SweepPlan.Next(next);
        var left = trial is null ? DescribeLeft(after).ToList() : [];
        if (after.Phase == state.Phase && state.Phase is SweepPhase.Stopped or SweepPhase.Failed)
        {
            return (
                null,
                string.Join(' ', [$"no trial can train, so the sweep would end as before ({state.Reason}).", .. left])
            );
        }

        var continued = state.Trials.Where(one => !one.Phase.IsLive() && WillTrain(after.Trials[one.Index]));
        var drawsTrials = after.StopReason is null && !after.Phase.HasEnded();
        var plan = PlannedTraining.Create([.. continued], drawsTrials ? PlannedTraining.CountNew(next) : 0);
        if (plan.Effects.Count == 0)
        {
            plan.Effects.Add("It starts no trial.");
        }

        plan.Effects.AddRange(left);
        return (plan, null);
    }

    /// <summary>One of the <see cref="KeptTrials"/> may only wait for the check of the others.</summary>
    private static bool WillTrain(TrialRecord trial) =>
        trial.Phase.IsLive() || trial is { Phase: TrialPhase.Paused, Former.Halt: TrialHalt.None };

    /// <summary>Describes the unfinished trials that don't continue, and how to continue them.</summary>
    private static IEnumerable<string> DescribeLeft(CoordinatorState after) =>
        from trial in after.Trials
        where !trial.IsDeleted && trial.Former is null
        let reason = Explain(trial)
        where reason is not null
        group trial by reason into alike
        select $"It doesn't continue {CountText.Format(alike.Count(), "trial")} {alike.Key}.";

    private static string? Explain(TrialRecord trial) =>
        trial switch
        {
            { HasDiverged: true } => "that diverged, because the same settings would diverge again",
            { State: State.CutShort } => "without time left; for that, raise limits.max_trial_hours with divco extend",
            { Phase: TrialPhase.Stopped, Halt: TrialHalt.Pause or TrialHalt.Stop } =>
                "that the stopping rule has pruned; for that, resume a trial by its id",
            _ => null,
        };
}
