using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Struct = Google.Protobuf.WellKnownTypes.Struct;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure functions that decide what a sweep does next.</summary>
internal static class SweepPlan
{
    /// <param name="trace">Trace context of the caller. Null if the call isn't traced.</param>
    public static CoordinatorState Create(SweepSpec spec, DateTimeOffset now, string? trace = null) =>
        new()
        {
            Spec = spec,
            SubmittedAt = now,
            DecidedAt = now,
            RunningSince = now,
            Reason = "submitted",
            Trace = trace,
            MetricsVersion = MetricVersion.Current,
            RanksByBest = true,
        };

    /// <summary>Updates the sweep with the reports of its trials. Ignores reports about an earlier run, or for an earlier sweep with this id.</summary>
    public static CoordinatorState ApplyReports(CoordinatorState state, IReadOnlyDictionary<int, TrialReport> reports)
    {
        if (reports.Count == 0)
        {
            return state;
        }

        var toDelete = state.CheckpointsToDelete.ToList();
        var trials = reports
            .Keys.Select(index => state.Trials[index])
            .Select(trial =>
            {
                var report = reports[trial.Index];
                if (report.Identity != state.Identity)
                {
                    return trial;
                }

                if (report.Run != trial.Run)
                {
                    // The trial only knows a later run if the sweep's record is old. A new run makes it read its folder.
                    return report.Run < trial.Run ? trial : trial with { Run = report.Run + 1 };
                }

                var resolved = Resolve(state.Spec!, trial);

                // Stop a trial only when its collapse is found. If a user resumes it, it continues.
                var collapse = trial.Collapse.Add(report.Proposals, resolved).AddEnd(report);
                var hasJustCollapsed = trial.Collapse.Found is null && collapse.Found is not null;
                var updated = TimeLimits.CountTrainingTime(trial, report) with
                {
                    Stop = trial.Stop || (hasJustCollapsed && state.Spec!.OnCollapse == SweepSpecRules.StopOnCollapse),
                    Phase =
                        report.Phase == TrialPhase.Stopped && trial.Halt == TrialHalt.Pause
                            ? TrialPhase.Paused
                            : report.Phase,
                    Reason =
                        report.Phase == TrialPhase.Stopped && trial.Halt != TrialHalt.None
                            ? trial.StoppingReason
                            : report.Reason,
                    Resolved = resolved,
                    Report = report with
                    {
                        Identity = null,
                        Proposals = [],
                        Warning = report.Warning ?? trial.Report.Warning,
                        Times = report.Times ?? trial.Report.Times,
                        StepsPerEpoch = report.StepsPerEpoch ?? trial.Report.StepsPerEpoch,
                        ValidationMetrics = report.ValidationMetrics is [_, ..] names
                            ? names
                            : trial.Report.ValidationMetrics,
                    },
                    Step = report.Step,
                    Collapse = collapse,
                    StartedAt = trial.StartedAt ?? report.StartedAt,
                    EndedAt = report.EndedAt,
                };
                var (recorded, dropped) = AddCheckpoints(state, updated, report.Proposals);
                toDelete.AddRange(dropped);
                return recorded;
            })
            .Select(KeptTrials.PauseIfChecked)
            .ToList();
        return state.With(trials) with { CheckpointsToDelete = [.. toDelete.Distinct()] };
    }

    /// <summary>Applies the keep rules to intact checkpoints of an ended trial that no worker has reported.</summary>
    public static CoordinatorState AddUnlisted(
        CoordinatorState state,
        int index,
        IReadOnlyList<CheckpointEntry> unlisted
    )
    {
        if (unlisted.Count == 0)
        {
            return state;
        }

        var trial = state.Trials[index];
        var resolved = Resolve(state.Spec!, state.Trials[index]);
        var own = unlisted.Where(entry => entry.Step <= resolved.Steps).ToList();
        var (recorded, dropped) = AddCheckpoints(state, trial, own);
        return state.With([recorded]) with { CheckpointsToDelete = [.. state.CheckpointsToDelete.Union(dropped)] };
    }

    /// <summary>
    /// Drops damaged checkpoints of an ended trial that no worker has reported, as it would have dropped them after a report.
    /// Those whose steps the trial hasn't trained again stay: parts of them may be all that is left of that work.
    /// </summary>
    public static CoordinatorState DropDamaged(CoordinatorState state, int index, IEnumerable<CheckpointEntry> damaged)
    {
        var trial = state.Trials[index];
        var replaced = damaged
            .Where(entry => trial.Checkpoints.Any(kept => kept.Epoch > entry.Epoch && kept.Step >= entry.Step))
            .Select(entry => new DroppedCheckpoint(index, entry.Name))
            .ToList();
        return replaced.Count == 0
            ? state
            : state with
            {
                CheckpointsToDelete = [.. state.CheckpointsToDelete.Union(replaced)],
            };
    }

    /// <param name="isShared">False if the sweep has its own servers, and by default uses all their devices. It isn't stored, so a sweep that moves to a cluster takes no more than it asks for.</param>
    public static TrialOrder CreateOrder(CoordinatorState state, TrialRecord trial, bool isShared = true)
    {
        var resources = state.Spec!.Resources;
        var resolved = Resolve(state.Spec!, trial);
        return new TrialOrder(
            trial.Run,
            TrialHash.Of(resolved),
            resolved,
            isShared ? resources : WorkerCount.OpenIfAbsent(ClusterFields.Remove(resources)),
            trial.Stop,
            [.. trial.Checkpoints.Reverse()]
        )
        {
            Identity = state.Identity,
            Trace = state.Trace,
            Inexact = state.Inexact,
            MaxConcurrent = state.Spec.Limits.MaxConcurrent,
            PauseStep = trial.PauseStep,
            EarlyTerminate = state.Spec.EarlyTerminate,
            WatchedMetric = state.Spec.Goal.FirstOrDefault(),
            StopsAs = trial.Halt switch
            {
                TrialHalt.Time => State.CutShort,
                TrialHalt.Pause => State.Paused,
                TrialHalt.None or TrialHalt.Stop when trial is { Stop: false, PauseStep: not null } => State.Paused,
                TrialHalt.None or TrialHalt.Stop => State.Stopped,
            },
            Owner = state.SubmittedBy,
            Team = state.Team,
            Parameters = DescribeParameters(trial.Parameters),
            Goals = [.. state.Spec.Goal.Select(metric => metric.Name)],
            IsInSearch = TrialCount.Maximum(state.Spec) > 1,
            Times = trial.Report.Times,
        };
    }

    /// <summary>
    /// Makes the sweep's next decisions. Resumes or creates trials until enough of them are running, and ends the sweep when nothing is left to do.
    /// </summary>
    /// <param name="onDisk">The settings of trials that have checkpoints although the record lacks them, by index.</param>
    public static CoordinatorState Next(CoordinatorState state, IReadOnlyDictionary<int, TrialSpec>? onDisk = null)
    {
        if (state.Phase.HasEnded())
        {
            return state;
        }

        if (state.ChecksKeptTrials)
        {
            state = KeptTrials.Check(state);
            return state.ChecksKeptTrials ? state : Next(state, onDisk);
        }

        state = Confirmation.RetryFailed(state);
        var spec = state.Spec!;
        if (state.StopReason is null && HasTooManyFailures(state, spec))
        {
            state = SweepControl.Stop(
                state,
                $"{CountText.Format(CountFailures(state), "trial")} failed, more than limits.max_failed ({spec.Limits.MaxFailed}); last failure: {States.Headline(ListFailures(state).Last().Reason)}"
            );
        }

        if (state.StopReason is null && FindLackOfGoal(state) is { } lacking)
        {
            state = SweepControl.Stop(state, $"trial {lacking.Index} shows that the goal is wrong");
        }

        if (state.StopReason is null && MissingGoal.ExplainDefault(state) is { } missing)
        {
            state = SweepControl.Stop(state, missing);
        }

        state = EarlyStopping.ApplyRule(SearchEnd.Apply(TimeLimits.Apply(state)));
        var active = state.Live().Count();
        var maxLive = TrialSearch.MaxLive(state);
        while (state.StopReason is null && active < maxLive)
        {
            if (EarlyStopping.Promote(state) is { } promoted)
            {
                state = promoted;
            }
            else if (CreateTrial(state, onDisk?.GetValueOrDefault(state.Trials.Count)) is { } created)
            {
                state = created;
            }
            else
            {
                break;
            }

            active++;
        }

        var total = TrialSearch.MaxTrials(state);
        return active > 0 ? state with { Reason = DescribeProgress(state, total) } : End(state, total);
    }

    /// <summary>Adds the sweep's next trial. Null if none is left, or if other trials have to report results first.</summary>
    /// <param name="found">The settings in the trial's folder. Null if it has no checkpoints.</param>
    private static CoordinatorState? CreateTrial(CoordinatorState state, TrialSpec? found)
    {
        var drawn = TrialSearch.DrawNext(state);
        if ((found is null ? drawn : TrialAdoption.Adopt(state, found, drawn)) is not { } trial)
        {
            return null;
        }

        return state.With([trial with { Resolved = Resolve(state.Spec!, trial) }]);
    }

    /// <summary>Ends a sweep that has no queued or running trials. If it has ended already, nothing changes.</summary>
    public static CoordinatorState End(CoordinatorState state) => End(state, TrialSearch.MaxTrials(state));

    /// <summary>Counts the failed trials, except those whose own settings are at fault.</summary>
    public static int CountFailures(CoordinatorState state) => ListFailures(state).Count();

    /// <summary>Returns a trial whose loop doesn't report the goal. Null if another one has succeeded, so that only some settings lack it.</summary>
    private static TrialRecord? FindLackOfGoal(CoordinatorState state)
    {
        var trials = TrialList.From(state.Trials);
        return trials.CountOf(State.Failed) > 0 && trials.CountOf(State.Succeeded) == 0
            ? state.Trials.FirstOrDefault(trial => trial is { Phase: TrialPhase.Failed, Report.LacksGoal: true })
            : null;
    }

    /// <summary>A lack of memory is only due to the settings once other settings have trained.</summary>
    private static IEnumerable<TrialRecord> ListFailures(CoordinatorState state)
    {
        var doOthersFit = state.Trials.Any(trial => trial is { Step: > 0, Report.IsOutOfMemory: false });
        return state.Trials.Where(trial =>
            trial is { Phase: TrialPhase.Failed, HasDiverged: false } && !(doOthersFit && trial.Report.IsOutOfMemory)
        );
    }

    /// <summary>Returns true if more trials have failed than <c>limits.max_failed</c> allows.</summary>
    public static bool HasTooManyFailures(CoordinatorState state, SweepSpec spec) =>
        TrialList.From(state.Trials).CountOf(State.Failed) > spec.Limits.MaxFailed
        && CountFailures(state) > spec.Limits.MaxFailed;

    /// <summary>
    /// Returns true if the new state must be saved. That isn't necessary if only steps and losses changed, because the trials store those too.
    /// </summary>
    public static bool IsDecision(CoordinatorState before, CoordinatorState after) =>
        before.Phase != after.Phase
        || before.Reason != after.Reason
        || before.StopReason != after.StopReason
        || !ReferenceEquals(before.Spec, after.Spec)
        || before.Inexact != after.Inexact
        || before.Hold != after.Hold
        || !before.CheckpointsToDelete.SequenceEqual(after.CheckpointsToDelete)
        || before.Trials.Count != after.Trials.Count
        || FindChangedTrials(before, after).Any();

    /// <summary>Returns the indices of the trials that a decision added or changed.</summary>
    public static IEnumerable<int> FindChangedTrials(CoordinatorState before, CoordinatorState after) =>
        from trial in TrialList.From(after.Trials).ChangedSince(TrialList.From(before.Trials))
        where trial.Index >= before.Trials.Count || IsDecision(before.Trials[trial.Index], trial)
        select trial.Index;

    /// <summary>
    /// Returns the trial's complete spec. It combines the settings that all trials share with the
    /// parameters that the search chose.
    /// </summary>
    public static TrialSpec Resolve(SweepSpec spec, TrialRecord trial) =>
        trial.Resolved ?? SweepDefaults.Resolve(spec, trial.Parameters.Fields);

    /// <summary>Returns the step of the trial's final values. It lies before its last step if its patience has run out.</summary>
    public static int GetFinalStep(SweepSpec spec, TrialRecord trial) =>
        spec.EarlyTerminate is { HasPatience: true } && trial.Phase == TrialPhase.Succeeded
            ? trial.Step
            : GetLastStep(spec, trial);

    /// <summary>Returns the step at which the trial ends.</summary>
    public static int GetLastStep(SweepSpec spec, TrialRecord trial)
    {
        if (trial.Parameters.Fields.TryGetValue("steps", out var drawn))
        {
            return (int)drawn.NumberValue;
        }

        // With epochs, the steps may depend on searched fields.
        return spec.Trial.HasSteps || !EpochFields.AreSet(spec) ? spec.Trial.Steps : Resolve(spec, trial).Steps;
    }

    private static bool IsDecision(TrialRecord before, TrialRecord after) =>
        before.Run != after.Run
        || before.Parameters.Fields.Count != after.Parameters.Fields.Count
        || before.Stop != after.Stop
        || before.Phase != after.Phase
        || before.Reason != after.Reason
        || before.Report.Epoch != after.Report.Epoch
        || before.LastCheckedStep != after.LastCheckedStep
        || before.Halt != after.Halt
        || before.PrunedAt != after.PrunedAt
        || before.PauseStep != after.PauseStep
        || before.IsDeleted != after.IsDeleted
        || before.Former != after.Former
        || before.Collapse != after.Collapse
        || before.Report.Conflict != after.Report.Conflict
        || !before.Checkpoints.Select(entry => entry.Name).SequenceEqual(after.Checkpoints.Select(entry => entry.Name))
        // A checkpoint may get more metrics after it was reported.
        || before.Checkpoints.Count(entry => entry.HasMetrics) != after.Checkpoints.Count(entry => entry.HasMetrics)
        || before.Checkpoints.Count(entry => entry.IsUnmeasured) != after.Checkpoints.Count(entry => entry.IsUnmeasured)
        || before.Checkpoints.Count(entry => entry.IsInexact) != after.Checkpoints.Count(entry => entry.IsInexact)
        || before.Checkpoints.Sum(entry => entry.Metrics.Count) != after.Checkpoints.Sum(entry => entry.Metrics.Count);

    /// <summary>Returns the trial with new checkpoints and their values, and the checkpoints that it no longer keeps.</summary>
    private static (TrialRecord Trial, IEnumerable<DroppedCheckpoint> Dropped) AddCheckpoints(
        CoordinatorState state,
        TrialRecord trial,
        IReadOnlyList<CheckpointEntry> proposals
    )
    {
        trial = TrialCurve.Add(state, trial, proposals);
        var (ledger, dropped) = CheckpointLedger.Update(
            trial.Checkpoints,
            proposals,
            state.Spec!,
            Resolve(state.Spec!, trial),
            trial.Changes,
            TrialResult.ListCandidates(state, trial)
        );
        return (
            trial with
            {
                Checkpoints = ledger,
            },
            dropped.Select(one => new DroppedCheckpoint(trial.Index, one.Name))
        );
    }

    private static CoordinatorState End(CoordinatorState state, int total)
    {
        var paused = state.Trials.Where(trial => trial.Phase == TrialPhase.Paused);
        state = state.With(paused.Select(trial => trial with { Phase = TrialPhase.Stopped }));
        state = state with { RunningSince = null, RunTime = TimeLimits.TotalRunTime(state) };
        if (state.StopReason is not null)
        {
            var unlessFailed = TimeLimits.IsOver(state) ? SweepPhase.Succeeded : SweepPhase.Stopped;
            var hasFailed =
                HasTooManyFailures(state, state.Spec!)
                || FindLackOfGoal(state) is not null
                || MissingGoal.ExplainDefault(state) is not null;
            var phase = hasFailed ? SweepPhase.Failed : unlessFailed;
            return state with { Phase = phase, Reason = DescribeProgress(state, total) };
        }

        var progress = DescribeProgress(state, total);
        if (state.Trials.Any(trial => trial.Phase == TrialPhase.Stopped && trial.Halt == TrialHalt.None))
        {
            return state with { Phase = SweepPhase.Stopped, Reason = progress };
        }

        return ExplainLackOfResult(state) is { } lack
            ? state with
            {
                Phase = SweepPhase.Failed,
                Reason = $"{progress}; {lack}",
            }
            : state with
            {
                Phase = SweepPhase.Succeeded,
                Reason = progress + ExplainExhaustion(state),
            };
    }

    /// <summary>Returns why no trial of a sweep has a result. Null if one has.</summary>
    private static string? ExplainLackOfResult(CoordinatorState state)
    {
        var succeeded = state.Trials.Where(trial => trial.Phase == TrialPhase.Succeeded).ToList();
        if (succeeded.Count == 0)
        {
            var failed = state.Trials.LastOrDefault(trial => trial.Phase == TrialPhase.Failed);
            return failed is null ? null : $"last failure: {States.Headline(failed.Reason)}";
        }

        var lacks = succeeded.ConvertAll(trial => ExplainLackOfValue(trial.LastMeasured, state.Spec!));
        return lacks.Contains(null) || TrialRanking.FindBest(state) is not null
            ? null
            : $"no trial has a result, because {lacks[^1]}; the checkpoints are kept";
    }

    /// <summary>Null for a loop that returns no number, whose weights are its result.</summary>
    private static string? ExplainLackOfValue(CheckpointEntry? last, SweepSpec spec)
    {
        if (last is null || last.IsUnmeasured)
        {
            return last?.LeftOut;
        }

        var bad = spec.Goal.FirstOrDefault(goal => !double.IsFinite(last.Metrics.GetValueOrDefault(goal.Name)));
        return bad is null ? null : $"{bad.Name} is NaN or infinite after step {last.Step}";
    }

    /// <summary>Explains why a sweep has fewer trials than its limit allows. Empty if the search can still find new settings.</summary>
    private static string ExplainExhaustion(CoordinatorState state)
    {
        if (SearchEnd.Explain(state) is { } end)
        {
            return $": {end}";
        }

        var isExhausted = state.Spec!.Limits.MaxTrials > TrialSearch.MaxSearched(state);
        return isExhausted ? ": every combination of the searched values was tried" : "";
    }

    /// <summary>Returns searched values in one short line, such as "radius=1 tau=0.01".</summary>
    public static string DescribeParameters(Struct parameters)
    {
        var settings =
            from setting in parameters.Fields.OrderBy(setting => setting.Key, StringComparer.Ordinal)
            let value = setting.Value
            let name = ArgumentValue.ShortenPath(setting.Key, parameters.Fields.Keys)
            select $"{name}={(value.HasNumberValue ? ValueDigits.FormatSetting(value.NumberValue) : ArgumentValue.Show(value))}";
        return LiveGauge.Shorten(string.Join(' ', settings));
    }

    private static string DescribeProgress(CoordinatorState state, int total)
    {
        var trials = TrialList.From(state.Trials);
        var counts =
            from shown in Enum.GetValues<State>()
            where trials.CountOf(shown) > 0
            select $"{trials.CountOf(shown)} {shown.Describe()}";
        var why = state.StopReason is null ? "" : $"{state.StopReason}; ";
        return $"{why}{string.Join(", ", counts)} of {CountText.Format(total, "trial")}";
    }
}
