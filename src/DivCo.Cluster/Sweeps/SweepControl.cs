using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure functions that submit, stop and resume a sweep or one of its trials.</summary>
internal static class SweepControl
{
    private const string WithoutRecord =
        "stopped, because this cluster has no record of it; unless another cluster trains it, divco resume continues it";

    /// <summary>Returns the record of a sweep that a user submits. If its folder has unfinished trials, they continue.</summary>
    /// <param name="found">The sweep according to its folder. It has no spec if the folder is new.</param>
    public static CoordinatorState Submit(CoordinatorState found, SweepSpec spec, DateTimeOffset now, string? trace)
    {
        if (found.Spec is null)
        {
            return SweepPlan.Create(spec, now, trace);
        }

        var state = found with { Spec = spec, DecidedAt = now, Trace = trace };
        state = state.Phase == SweepPhase.Succeeded ? Reopen(state, "submitted again") : Resume(state, index: null);
        return Confirmation.CountRetest(found, state);
    }

    /// <summary>Stops the whole sweep. Trials that are training save a checkpoint first.</summary>
    public static CoordinatorState Stop(CoordinatorState state, string reason) =>
        state.Phase.HasEnded()
            ? state
            : state.With(state.Live().Select(trial => trial with { Stop = true })) with
            {
                Phase = SweepPhase.Stopping,
                Reason = reason,
                StopReason = reason,
            };

    /// <summary>Stops one trial, or the whole sweep if <paramref name="index"/> is null.</summary>
    public static CoordinatorState Stop(CoordinatorState state, int? index) =>
        index is { } one ? StopTrial(state, one) : Stop(state, "stopped on request");

    public static CoordinatorState StopTrial(CoordinatorState state, int index)
    {
        var trial = state.Trials[index] with { Halt = TrialHalt.None };
        if (trial.Phase == TrialPhase.Paused)
        {
            return state.With([
                trial with
                {
                    Phase = TrialPhase.Stopped,
                    Reason = "stopped on request while it was paused",
                },
            ]);
        }

        return trial.Phase.IsLive() ? state.With([trial with { Stop = true }]) : state;
    }

    /// <summary>
    /// Returns a sweep that has a folder but no record, with nothing left to decide or delete. If a user resumes it, its trials continue
    /// from their newest checkpoints on disk.
    /// </summary>
    public static CoordinatorState Interrupt(CoordinatorState state)
    {
        state = Stop(state, state.StopReason ?? WithoutRecord) with { CheckpointsToDelete = [] };
        var stopped =
            from trial in state.Live()
            let times = trial.Report.Times is { } known ? known with { IsPartial = true } : null
            select trial with
            {
                Phase = TrialPhase.Stopped,
                Reason = WithoutRecord,
                EndedAt = state.DecidedAt,
                Report = trial.Report with { Devices = [], Times = times },
            };
        return state.Phase.HasEnded() ? state : SweepPlan.End(state.With(stopped));
    }

    /// <summary>
    /// Resumes one trial, or the whole sweep if <paramref name="index"/> is null. Returns a refusal if that isn't possible now.
    /// </summary>
    /// <param name="trace">Trace context of the caller. Null if the call isn't traced.</param>
    /// <param name="inexact">True to let trials continue from checkpoints of another hardware class, or whose proofs fail, if they have to.</param>
    /// <param name="needsRepair">True if the trial has succeeded, but its last checkpoint is gone or damaged. It then repeats its last steps.</param>
    public static (CoordinatorState? Next, string? Refusal) Resume(
        CoordinatorState state,
        int? index,
        string? trace,
        bool inexact,
        bool needsRepair = false
    )
    {
        // A queued trial needs no new run, only the decision.
        var isQueued = inexact && index is { } one && state.Trials[one].Phase == TrialPhase.Queued;
        if (!isQueued && !needsRepair && FindResumeRefusal(state, index) is { } refusal)
        {
            return (null, refusal);
        }

        state = isQueued ? state : Resume(state, index);
        return (state with { Trace = trace ?? state.Trace, Inexact = inexact || state.Inexact }, null);
    }

    /// <summary>Returns the reason why the sweep, or the trial with this index, can't be resumed now. Null if it can.</summary>
    public static string? FindResumeRefusal(CoordinatorState state, int? index)
    {
        var limits = state.Spec!.Limits;
        if (index is { } one)
        {
            var trial = state.Trials[one];
            if (trial.IsDeleted)
            {
                return $"the checkpoints of trial {one} were deleted; to train its settings again, start a new sweep with them";
            }

            if (TimeLimits.IsOver(state, trial))
            {
                return $"trial {one} has reached limits.max_trial_hours ({limits.MaxTrialHours}); to raise the limit, run divco extend SWEEP --set limits.max_trial_hours={Math.Ceiling(limits.MaxTrialHours * 2)}";
            }

            return trial.Phase is TrialPhase.Stopped or TrialPhase.Failed or TrialPhase.Paused
                ? null
                : $"trial {one} is {ClusterTelemetry.ToSnakeCase(trial.Phase)}; only stopped, paused and failed trials can be resumed";
        }

        if (state.Phase == SweepPhase.Stopping)
        {
            return "the sweep is still stopping; resume it when it has stopped";
        }

        return TimeLimits.IsOver(state)
            ? $"the sweep has reached limits.max_hours ({limits.MaxHours}); to raise the limit, run divco extend SWEEP --set limits.max_hours={Math.Ceiling(limits.MaxHours * 2)}"
            : null;
    }

    /// <summary>Returns why a sweep must not train, if it would rank this build's metrics against those of another version. Otherwise null.</summary>
    public static string? FindOutdatedMetrics(CoordinatorState state, string id)
    {
        var checkpoints = state.Trials.SelectMany(trial => trial.Checkpoints);
        var way = TrainingWay.Of(state.Spec);
        var areOutdated = checkpoints.Any(entry => way.AreOutdated(state.MetricsVersion, entry.Metrics.Keys));
        return areOutdated
            ? $"the sweep began with another definition of the metrics than this build's version {MetricVersion.Current}, so its values can't be ranked against new ones; "
                + $"to measure its checkpoints again and go on, repeat its command with resume=\"{id}\" (--resume-id {id})"
            : null;
    }

    /// <summary>
    /// Resumes stopped and failed trials from their last checkpoints. If <paramref name="index"/> is set, resumes only this
    /// trial. A stopped sweep then creates no new trials. A trial that diverged is resumed only if a user names its index.
    /// </summary>
    public static CoordinatorState Resume(CoordinatorState state, int? index)
    {
        if (index is not { } one)
        {
            return Run(state, "resumed").With(state.Trials.Select(AfterResume));
        }

        // If a user resumes a single trial, the stopping rule never halts it again.
        var named = Queue(state.Trials[one], "resumed") with
        {
            LastCheckedStep = TrialRecord.NeverCheck,
            PauseStep = null,
        };
        return Run(state, "resumed").With([named]) with { StopReason = state.StopReason };

        TrialRecord AfterResume(TrialRecord trial) =>
            trial switch
            {
                { HasDiverged: true } or { Phase: not (TrialPhase.Stopped or TrialPhase.Failed) } => trial,
                { Halt: TrialHalt.Pause } => trial with { Phase = TrialPhase.Paused }, // the stopping rule decides when it continues
                { Halt: TrialHalt.Stop } => trial,
                { Halt: TrialHalt.Time } when TimeLimits.IsOver(state, trial) => trial,
                _ => Queue(trial, "resumed"),
            };
    }

    /// <summary>Continues a sweep that got a new spec or more trials, even if it had ended. Trials that a user stopped stay stopped.</summary>
    public static CoordinatorState Reopen(CoordinatorState state, string reason)
    {
        return Run(state, reason)
            .With(state.Trials.Where(trial => trial.Phase == TrialPhase.Stopped).Select(AfterReopen));

        TrialRecord AfterReopen(TrialRecord trial) =>
            trial.Halt switch
            {
                TrialHalt.Pause => trial with { Phase = TrialPhase.Paused },
                TrialHalt.Time when !TimeLimits.IsOver(state, trial) => Queue(
                    trial,
                    "resumed, because its limit was raised"
                ),
                TrialHalt.None or TrialHalt.Stop or TrialHalt.Time => trial,
            };
    }

    /// <summary>Queues the trial for another run, which starts from its last checkpoint. A deleted trial stays as it is.</summary>
    public static TrialRecord Queue(TrialRecord trial, string reason) =>
        trial.IsDeleted
            ? trial
            : trial with
            {
                Run = trial.Run + 1,
                Stop = false,
                Halt = TrialHalt.None,
                PrunedAt = null,
                Phase = TrialPhase.Queued,
                Reason = reason,
                Report = trial.Report with { Conflict = TrialConflict.None },
            };

    /// <summary>Takes note of trials that a user has deleted. Unfinished ones count as stopped early, so that the sweep can succeed without them.</summary>
    public static CoordinatorState MarkDeleted(CoordinatorState state, IEnumerable<int> trials)
    {
        return state.With(trials.Select(index => Mark(state.Trials[index])));

        static TrialRecord Mark(TrialRecord trial)
        {
            var deleted = trial with { IsDeleted = true, Checkpoints = [], DeletedWeightsSha256 = trial.WeightsSha256 };
            return trial switch
            {
                // Only a deletion without a server can hit such a trial, if sweep.json was out of date.
                _ when trial.Phase.IsLive() => trial with { Stop = true },
                { Phase: TrialPhase.Succeeded } or { HasDiverged: true } or { Halt: TrialHalt.Time } => deleted,
                _ => deleted with { Phase = TrialPhase.Stopped, Halt = TrialHalt.Stop },
            };
        }
    }

    private static CoordinatorState Run(CoordinatorState state, string reason) =>
        state with
        {
            Phase = SweepPhase.Running,
            RunningSince = state.RunningSince ?? state.DecidedAt,
            Reason = reason,
            StopReason = null,
        };
}
