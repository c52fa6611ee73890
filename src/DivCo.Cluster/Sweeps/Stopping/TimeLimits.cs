using System.Globalization;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions that apply the time limits of trials and sweeps. They take the time of the decision as
/// the current time, so that decisions can be replayed. Time during which the servers are down counts too.
/// </summary>
internal static class TimeLimits
{
    public static TimeSpan TotalRunTime(CoordinatorState state) =>
        state.RunTime + Since(state.RunningSince, state.DecidedAt);

    public static bool IsOver(CoordinatorState state) =>
        state.Spec!.Limits.HasMaxHours && TotalRunTime(state).TotalHours >= state.Spec.Limits.MaxHours;

    public static bool IsOver(CoordinatorState state, TrialRecord trial) =>
        state.Spec!.Limits.HasMaxTrialHours
        && (trial.TrainingTime + Since(trial.TrainingSince, state.DecidedAt)).TotalHours
            >= state.Spec.Limits.MaxTrialHours;

    /// <summary>Updates a trial's total training time when the trial starts or stops training.</summary>
    public static TrialRecord CountTrainingTime(TrialRecord trial, TrialPhase phase, DateTimeOffset now) =>
        (phase == TrialPhase.Running, trial.TrainingSince) switch
        {
            (true, null) => trial with { TrainingSince = now },
            (false, { } since) => trial with
            {
                TrainingSince = null,
                TrainingTime = trial.TrainingTime + Since(since, now),
            },
            _ => trial,
        };

    /// <summary>Stops trials that have reached their time limit. If the sweep has reached its time limit, stops all its trials.</summary>
    public static CoordinatorState Apply(CoordinatorState state)
    {
        var limits = state.Spec!.Limits;
        if (state.StopReason is null && IsOver(state))
        {
            state = SweepControl.Stop(
                Halt(state, _ => true, Invariant($"the sweep has reached limits.max_hours ({limits.MaxHours})")),
                Invariant($"reached limits.max_hours ({limits.MaxHours})")
            );
        }

        return limits.HasMaxTrialHours
            ? Halt(
                state,
                trial => IsOver(state, trial),
                Invariant($"reached limits.max_trial_hours ({limits.MaxTrialHours})")
            )
            : state;
    }

    private static CoordinatorState Halt(CoordinatorState state, Func<TrialRecord, bool> isOver, string reason) =>
        state.With(
            from trial in state.Live()
            where !trial.Stop && isOver(trial)
            select trial with
            {
                Stop = true,
                Halt = TrialHalt.Time,
                StoppingReason = reason,
            }
        );

    /// <summary>Returns zero if the start seems to be in the future, because the clocks of two servers may differ a little.</summary>
    private static TimeSpan Since(DateTimeOffset? start, DateTimeOffset now) =>
        start is { } since && now > since ? now - since : TimeSpan.Zero;

    private static string Invariant(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
