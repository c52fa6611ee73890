using System.Globalization;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions that apply the time limits of trials and sweeps. They take the time of the decision as
/// the current time, so that decisions can be replayed. Downtime counts for a sweep, but not for a trial.
/// </summary>
internal static class TimeLimits
{
    public static TimeSpan TotalRunTime(CoordinatorState state) =>
        state.RunTime + Since(state.RunningSince, state.DecidedAt);

    public static bool IsOver(CoordinatorState state) =>
        state.Spec!.Limits.HasMaxHours && TotalRunTime(state).TotalHours >= state.Spec.Limits.MaxHours;

    public static bool IsOver(CoordinatorState state, TrialRecord trial) =>
        state.Spec!.Limits.HasMaxTrialHours && trial.TrainingTime.TotalHours >= state.Spec.Limits.MaxTrialHours;

    /// <summary>Takes a trial's training time from its report. A trial that has reached its limit stays there, even if its record was lost.</summary>
    public static TrialRecord CountTrainingTime(TrialRecord trial, TrialReport report)
    {
        var trained = report.Times?.Training ?? trial.TrainingTime;
        return trial.Halt == TrialHalt.Time && trained < trial.TrainingTime
            ? trial
            : trial with
            {
                TrainingTime = trained,
            };
    }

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

    /// <summary>Cuts live trials short.</summary>
    public static CoordinatorState Halt(CoordinatorState state, Func<TrialRecord, bool> isOver, string reason) =>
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
