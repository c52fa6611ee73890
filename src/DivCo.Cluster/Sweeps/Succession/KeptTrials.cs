using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions by which a sweep goes on with its trials after a change of its code, data or settings. Each trial first has a run without steps, in
/// which its workers check the proof. A built-in task measures its checkpoints again, and those of a loop keep their metrics.
/// The search only goes on when all trials have passed this check.
/// </summary>
internal static class KeptTrials
{
    private const string Checking = "checks the kept trials";
    private const string Waiting = "waits until the kept trials are checked";

    /// <summary>Returns the first state of the successor. It's stopped, like any sweep that a cluster finds in a folder.</summary>
    /// <param name="trials">The results of <see cref="Keep"/>.</param>
    public static CoordinatorState Begin(
        CoordinatorState old,
        SweepSpec spec,
        IReadOnlyList<TrialRecord> trials,
        DateTimeOffset now
    )
    {
        var successor = SweepPlan.Create(spec, now) with
        {
            Phase = SweepPhase.Stopped,
            FirstSubmittedAt = old.FirstSubmittedAt ?? old.SubmittedAt,
            SubmittedBy = old.SubmittedBy,
            Team = old.Team,
            Hold = old.Hold,
            RunningSince = null,
            RunTime = old.RunTime,
            RanksByBest = old.RanksByBest,
            AppliedRequests = old.AppliedRequests,
            Trials = trials,
            ChecksKeptTrials = true,
        };
        return Confirmation.CountRetest(old, successor);
    }

    /// <summary>Returns a trial's parameters with the searched code and images of the new spec.</summary>
    public static Struct Translate(Struct parameters, SweepSpec old, SweepSpec spec)
    {
        var translated = parameters.Clone();
        foreach (
            var (path, value) in parameters.Fields.Where(one =>
                UploadName.Split(one.Value.StringValue).Sha256 is not null
            )
        )
        {
            var position = ListNamesakes(old, path, value).IndexOf(value);
            translated.Fields[path] = ListNamesakes(spec, path, value).ElementAtOrDefault(position) ?? value;
        }

        return translated;

        static List<Value> ListNamesakes(SweepSpec spec, string path, Value value) =>
            [.. spec.Parameters.GetValueOrDefault(path)?.Values.Where(one => GetName(one) == GetName(value)) ?? []];

        static string GetName(Value value) => UploadName.Split(value.StringValue).Name;
    }

    /// <summary>Returns the record of a trial that waits for its check. None of its old values counts.</summary>
    /// <param name="checkpoints">Its checkpoints in the successor, oldest first.</param>
    /// <param name="changedFrom">Its id in the snapshot. Null if the code and the data are the same.</param>
    public static TrialRecord Keep(TrialRecord old, IReadOnlyList<CheckpointEntry> checkpoints, string? changedFrom)
    {
        var report = TrialReport.None with
        {
            Times = old.Report.Times,
            StepsPerEpoch = old.Report.StepsPerEpoch,
            ValidationMetrics = old.Report.ValidationMetrics,
        };
        var trial = old with { Run = 1, Values = [], Report = report };
        if (old.IsDeleted)
        {
            return trial with { Phase = TrialPhase.Stopped, Halt = TrialHalt.Stop };
        }

        var step = checkpoints.Count == 0 ? 0 : checkpoints[^1].Step;

        // A pruned trial that goes back behind its comparison must train again, or it would never get a newer result.
        var staysHalted = checkpoints.Count > 0 && old.Phase == TrialPhase.Stopped && (old.PrunedAt ?? 0) <= step;

        // A trial that goes back to an earlier step meets the later changes at that step.
        var changes = old.Changes.Select(change => change with { Step = Math.Min(change.Step, step) });
        changes = changedFrom is null ? changes : changes.Append(new(step, changedFrom));
        return trial with
        {
            Phase = TrialPhase.Stopped,
            Halt = TrialHalt.Pause,
            Stop = false,
            Reason = Waiting,
            Step = step,

            // With more steps, no stopping rule may halt the trials that had reached the end. One of them is the winner.
            LastCheckedStep = old.Phase == TrialPhase.Succeeded ? TrialRecord.NeverCheck : old.LastCheckedStep,
            PrunedAt = staysHalted ? old.PrunedAt : null,
            NotFiniteAt = changedFrom is null && old.NotFiniteAt <= step ? old.NotFiniteAt : null,
            Checkpoints = checkpoints,
            Collapse = old.HasDiverged ? new() : old.Collapse,
            Changes = [.. changes.Where(change => change.Step > 0).DistinctBy(change => change.Step)],
            Former = old.Former ?? new(staysHalted ? old.Halt : TrialHalt.None, old.StoppingReason, old.Values),
        };
    }

    /// <summary>Starts the next checks. After the last one, gives each trial its old place in the search, and retries those that had failed.</summary>
    public static CoordinatorState Check(CoordinatorState state)
    {
        var due = state.Trials.Where(IsDue).ToList();
        if (due.Count == 0 && state.StopReason is null)
        {
            var kept = state.Trials.Where(trial => trial is { Former: not null, IsDeleted: false });
            var restored = kept.Select(trial => Restore(state, trial));
            return SweepControl.Resume(state.With(restored), index: null) with { ChecksKeptTrials = false };
        }

        var failed = due.Find(trial => trial.Phase == TrialPhase.Failed);
        if (state.StopReason is null)
        {
            var next = due.Where(IsWaiting).Take(state.Spec!.Limits.MaxConcurrent - state.Live().Count());
            state = failed is null
                ? state.With(next.Select(trial => Queue(state.Spec, trial))) with
                {
                    Reason = Checking,
                }
                : SweepControl.Stop(state, $"trial {failed.Index} can't be kept: {States.Headline(failed.Reason)}");
        }

        if (state.Live().Any())
        {
            return state;
        }

        return SweepPlan.End(state) with
        {
            Phase = failed is null ? SweepPhase.Stopped : SweepPhase.Failed,
        };
    }

    /// <summary>Pauses a trial that has stopped because it passed its check. Returns other trials as they are.</summary>
    public static TrialRecord PauseIfChecked(TrialRecord trial)
    {
        var hasPassed =
            trial is { Phase: TrialPhase.Stopped, Stop: false, Checkpoints: [.., var last] }
            && last.Step >= trial.PauseStep;
        if (!hasPassed)
        {
            return trial;
        }

        return trial with
        {
            Phase = TrialPhase.Paused,
            Halt = TrialHalt.Pause,
            Reason = Waiting,
            StoppingReason = Waiting,
        };
    }

    private static bool IsWaiting(TrialRecord trial) => trial.Run == 1;

    /// <summary>Returns true until the trial has passed its check. It then pauses, unless it has no steps left.</summary>
    private static bool IsDue(TrialRecord trial)
    {
        var hasPassed = !IsWaiting(trial) && trial is { Phase: TrialPhase.Succeeded } or { Halt: TrialHalt.Pause };
        return trial.Phase.IsLive() || (trial.Checkpoints.Count > 0 && !hasPassed);
    }

    private static TrialRecord Queue(SweepSpec spec, TrialRecord trial) =>
        SweepControl.Queue(trial, "checks its proof") with
        {
            PauseStep = trial.Step < SweepPlan.GetLastStep(spec, trial) ? trial.Step : null,
            PrunedAt = trial.PrunedAt,
        };

    private static TrialRecord Restore(CoordinatorState state, TrialRecord trial)
    {
        var former = trial.Former!;
        trial = RestoreValues(state, trial, former.Values) with
        {
            Former = null,
            StoppingReason = former.StoppingReason,
        };
        if (trial.Phase == TrialPhase.Succeeded)
        {
            return trial;
        }

        return trial with
        {
            Phase = TrialPhase.Stopped,
            Halt = former.Halt,
            Reason = former.StoppingReason,
            PauseStep = null,
        };
    }

    /// <summary>Takes the values of checkpoints that are gone, if the kept ones have got their old values again.</summary>
    private static TrialRecord RestoreValues(
        CoordinatorState state,
        TrialRecord trial,
        IReadOnlyList<StepValues> former
    )
    {
        var matches =
            from now in trial.Values
            join old in former on now.Step equals old.Step
            select now.Values.SequenceEqual(old.Values);
        if (matches.DefaultIfEmpty(false).Contains(false))
        {
            return trial with { ValuesFrom = trial.Values.Count == 0 ? 0 : trial.Values[^1].Step };
        }

        // A value without its checkpoint must not become the trial's best one.
        var goal = state.Spec!.Goal[0];
        var best = TrialResult.CountsBest(state, trial) ? TrialResult.FindValue(state, trial) : null;
        var earlier = former.Where(old => old.Step < trial.Values[^1].Step && !old.IsClosing && !BeatsBest(old));
        return trial with { Values = [.. trial.Values.UnionBy(earlier, one => one.Step).OrderBy(one => one.Step)] };

        bool BeatsBest(StepValues old) =>
            best is { } value && TrialScores.ToScore(goal, old.Values[0]) < TrialScores.ToScore(goal, value);
    }
}

/// <summary>The place that a kept trial had in the search of its old sweep. <see cref="TrialRecord"/> explains the members.</summary>
public sealed record FormerStanding(TrialHalt Halt, string StoppingReason, IReadOnlyList<StepValues> Values);

/// <summary>A change of a trial's code or data.</summary>
/// <param name="Step">The last step before the change.</param>
/// <param name="TrialId">The trial that has trained this step.</param>
public sealed record InputChange(int Step, string TrialId);
