using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Conversions from the coordinator's record to messages of the public API. With or without a server, all interfaces get their ranking
/// and each trial's result from here.
/// </summary>
internal sealed class SweepView(SweepFolder folder, LiveTrials live, bool isSimulated)
{
    private readonly string _id = folder.Id;
    private readonly TrialPictures _pictures = new(folder);

    public SweepView(string id, LiveTrials live, ServerOptions options)
        : this(options.GetSweepFolder(id), live, options.Simulation is not null) { }

    /// <summary>Describes the sweep: the number of trials in each state, the best trial, and the trials in <paramref name="shown"/>.</summary>
    public Sweep Create(CoordinatorState state, IEnumerable<TrialRecord> shown)
    {
        var best = TrialRanking.FindBest(state);
        var winner = best ?? FindOnlyTrial(state);
        var status = new SweepStatus
        {
            State = ToApiState(state.Phase),
            Reason = isSimulated ? $"{Simulation.Name}: {state.Reason}" : state.Reason,
            Waiting = FindWait(state),
            Revision = (ulong)live.Revision,
            SubmittedAt = state.SubmittedAt.ToTimestamp(),
            FirstSubmittedAt = state.FirstSubmittedAt?.ToTimestamp(),
            Best = winner is null ? "" : new TrialId(_id, winner.Index).ToString(),
            Results = folder.Root,
            ChecksKeptTrials = state.ChecksKeptTrials,
            MetricsVersion = state.MetricsVersion,
            Counts = new TrialCounts
            {
                Total = state.Trials.Count,
                Queued = Count(State.Queued),
                Running = Count(State.Running),
                Stopped = Count(State.Stopped),
                Succeeded = Count(State.Succeeded),
                Failed = Count(State.Failed),
                Diverged = state.Trials.Count(trial => trial.HasDiverged),
                Paused = Count(State.Paused),
                CutShort = Count(State.CutShort),
            },
        };
        if (state.SubmittedBy is { } submitter)
        {
            status.SubmittedBy = submitter;
        }

        if (state.Team is { } team)
        {
            status.Team = team;
        }

        status.TimeSpent = TimeSpentView.Create(state.Trials);
        if (best is not null)
        {
            status.BestValue = TrialResult.FindValue(state, best)!.Value;
            var comparison = SeedComparison.Create(state);
            status.Means.AddRange(comparison.Means);
            status.Verdict = comparison.Verdict;
            status.SeedTest = comparison.Test;
        }

        foreach (var (trial, reason) in state.Spec!.Goal.Count > 1 ? TrialRanking.FindFront(state) : [])
        {
            var values = state.Spec.Goal.Select(metric => metric.Name).Zip(TrialRanking.ValuesOf(state, trial)!.Values);
            status.Front.Add(
                new FrontMember
                {
                    TrialId = new TrialId(_id, trial.Index).ToString(),
                    Values = { values.ToDictionary() },
                    Reason = reason,
                }
            );
        }

        var trials = shown.ToList();
        if (trials.Count > 0)
        {
            var ranking = TrialRanking.Create(state);
            status.Trials.AddRange(trials.Select(trial => CreateTrial(state, trial, ranking)));
            if (trials.Count < state.Trials.Count)
            {
                status.Ranking.AddRange(ranking.Trials.Select(trial => trial.Index));
            }
        }

        return new Sweep
        {
            Id = _id,
            Spec = state.Spec,
            Status = status,
        };

        int Count(State wanted) => TrialList.From(state.Trials).CountOf(wanted);
    }

    public ListTrialsResponse CreatePage(ListTrialsRequest request, CoordinatorState state, TrialRanking ranking)
    {
        var (page, next) = TrialPages.GetPage(request, state.Trials, ranking, live.HasChanged);
        return new ListTrialsResponse
        {
            Trials = { page.Select(trial => CreateTrial(state, trial, ranking)) },
            NextPageToken = next,
            Revision = (ulong)live.Revision,
        };
    }

    public Checkpoint CreateCheckpoint(CoordinatorState state, TrialRecord trial, CheckpointEntry entry)
    {
        var checkpoint = new TrialFiles(new TrialId(_id, trial.Index), folder.GetTrial(trial.Index)).Describe(entry);
        checkpoint.HasEarlierMetrics = CheckpointLedger.CountLaterChanges(state.Spec!, trial.Changes, entry.Step) > 0;
        checkpoint.IsBest = entry.Step == TrialResult.FindBestStep(state, trial);
        return checkpoint;
    }

    /// <summary>Returns the trial of a single training, which needs no value to be the result. Null for a search, or if it has no usable weights.</summary>
    private static TrialRecord? FindOnlyTrial(CoordinatorState state) =>
        state is { Spec.Parameters.Count: 0, Trials: [{ IsLost: false, Checkpoints.Count: > 0 } only] }
        && only.Values.Count == 0
        && only.LastMeasured is not { IsUnmeasured: true }
            ? only
            : null;

    /// <summary>Returns why a trial's weights can't be reproduced. Null if they can.</summary>
    private static string? FindInexactness(SweepSpec spec, TrialRecord trial)
    {
        var drawn = trial.Parameters.Fields.GetValueOrDefault("exact");
        if (drawn is null ? spec.Trial is { HasExact: true, Exact: false } : !drawn.BoolValue)
        {
            return "it trains with exact: false";
        }

        return trial.Checkpoints is [.., { IsInexact: true }]
            ? "it failed an audit or a proof, or continued with other libraries or on another hardware class"
            : null;
    }

    public Trial CreateTrial(CoordinatorState state, TrialRecord trial, TrialRanking ranking)
    {
        var current = trial.Report.Run == trial.Run ? trial.Report : TrialReport.None;
        var view = new Trial
        {
            Id = new TrialId(_id, trial.Index).ToString(),
            State = trial.State,
            Reason = string.Join("; ", ListUnusualReasons(trial).Prepend(trial.Reason)),
            Start = current.Start ?? "",
            Incidents = { current.Incidents?.Latest ?? [] },
            IncidentCount = current.Incidents?.Count ?? 0,
            UnusualReasons = { ListUnusualReasons(trial).Prepend(current.StatusWarning).OfType<string>() },
            Step = trial.Step,
            Steps = SweepPlan.GetLastStep(state.Spec!, trial),
            Metrics = { SelectMetrics(trial) },
            ValidationMetrics = { trial.Report.ValidationMetrics ?? [] },
            Devices = { trial.Report.Devices },
            Epoch = trial.Report.Epoch,
            Collapse = trial.Collapse.Found is { } found ? new() { Step = found.Step, Reason = found.Reason } : null,
            Runs = trial.Run,
            StartedAt = trial.StartedAt?.ToTimestamp(),
            EndedAt = trial.EndedAt?.ToTimestamp(),
            Waiting = trial.Phase.HasEnded() ? "" : trial.Report.Waiting,
            HasProblem = trial.Report.HasProblem && !trial.Phase.HasEnded(),
            NeedsDecision = state.NeedsDecision(trial),
            NeedsInexact = state.NeedsDecision(trial) && trial.Report.Conflict == TrialConflict.NotExact,
            Revision = (ulong)live.RevisionOf(trial.Index),
            SearchReason = trial.SearchReason,
            StoppingReason = trial.StoppingReason,
            DevicesReason = trial.Report.DevicesReason ?? "",
            TrialHash = trial.Report.TrialHash ?? TrialHash.Of(SweepPlan.Resolve(state.Spec!, trial)),
            Deleted = trial.IsDeleted,
            IsBaseline = Baseline.Matches(trial.Parameters),
            Changes =
            {
                trial.Changes.Select(change => new TrialChange { Step = change.Step, TrialId = change.TrialId }),
            },
            Diverged = trial.HasDiverged,
            FirstSkip = trial.Report.FirstSkip ?? "",
            TimeSpent = TimeSpentView.Create([trial]),
        };
        view.Parameters.Add(trial.Parameters.Fields);
        var inexactness = FindInexactness(state.Spec!, trial);
        view.Inexact = inexactness is not null;
        view.Warning = string.Join("; ", ListWarnings(state, trial, inexactness).OfType<string>());
        if (trial.Repeats is { } repeated)
        {
            view.Repeats = repeated;
        }

        if (TrialResult.FindValue(state, trial) is { } value)
        {
            view.Value = value;
        }

        if (TrialResult.Find(state, trial)?.Variety is { } variety)
        {
            view.Variety = variety;
        }

        if (trial.Report.StepsPerEpoch is { } stepsPerEpoch)
        {
            view.StepsPerEpoch = stepsPerEpoch;
        }

        if (ranking.RankOf(trial) is { } rank)
        {
            view.Rank = rank;
        }

        if (trial.Checkpoints is [.., var newest])
        {
            view.Checkpoint = CreateCheckpoint(state, trial, newest);
        }

        if (TrialResult.FindBestStep(state, trial) is { } bestStep)
        {
            view.BestStep = bestStep;
            var earlier = trial.Checkpoints.SkipLast(1).LastOrDefault(entry => entry.Step == bestStep);
            view.BestCheckpoint = earlier is null ? null : CreateCheckpoint(state, trial, earlier);
        }

        if (TrialResult.FindPrunedStep(state, trial) is { } prunedStep)
        {
            view.PrunedStep = prunedStep;
        }

        if (trial.NotFiniteAt is { } notFinite)
        {
            view.NotFiniteStep = notFinite;
        }

        if (TrialResult.Find(state, trial) is { } result)
        {
            view.ResultStep = result.Step;
            view.ResultMetrics.Add(TrialResult.ListMetrics(state, trial, result));
        }

        if (
            trial.Checkpoints.LastOrDefault(entry => entry is { HasMetrics: true, IsUnmeasured: false }) is { } measured
        )
        {
            var revision = live.RevisionOf(trial.Index);
            view.Sample = _pictures.FindLast(trial.Index, revision, measured.Step);
            view.ResultSample = view.HasResultStep ? _pictures.FindLast(trial.Index, revision, view.ResultStep) : "";
        }

        return view;
    }

    /// <summary>Returns the latest value of each metric, except those of earlier weights if the newest ones couldn't be measured.</summary>
    private static Dictionary<string, double> SelectMetrics(TrialRecord trial) =>
        trial.LastMeasured is { IsUnmeasured: true } newest
            ? trial.Report.Metrics.Where(metric => newest.Metrics.ContainsKey(metric.Key)).ToDictionary()
            : trial.Report.Metrics;

    /// <summary>Lists what users should know about a trial, whatever its state. Entries that don't apply are null.</summary>
    private IEnumerable<string?> ListWarnings(CoordinatorState state, TrialRecord trial, string? inexactness)
    {
        var spec = state.Spec!;
        var way = TrainingWay.Of(spec);
        yield return trial.IsDeleted ? ResultsReader.DeletedWarning : trial.Report.Warning;
        if (trial is { Changes.Count: > 0, Former: null })
        {
            var steps = trial.Changes.Select(change => $"step {change.Step} of {change.TrialId}");
            var origin =
                way.ListMetricBreaks(trial.Changes).Count == 0
                    ? ""
                    : ", so its metrics up to there come from the earlier code and data";
            yield return $"was kept across a change of its code or data after {CountText.List([.. steps])}{origin}";
        }

        if (inexactness is not null)
        {
            yield return $"is inexact: {inexactness}, so its weights can't be reproduced bit for bit";
        }

        yield return way.Defines(MetricNames.CopiedShare) ? MetricWarnings.FindCopies(trial.Report.Metrics) : null;
        yield return trial.LastMeasured?.BadRows;
        foreach (var metric in spec.Goal)
        {
            yield return MissingGoal.Warn(metric.Name, trial);
        }

        yield return TrialResult.CountsBest(state, trial) ? null : MissingGoal.WarnOfEarlierValue(spec, trial);
        yield return EqualTrials.Warn(state, trial);

        var bestStep = TrialResult.FindBestStep(state, trial) ?? int.MaxValue;
        var untilResult = trial.Checkpoints.Where(entry => entry.Step <= bestStep);

        // Commands print a warning whenever it changes, so those with numbers wait for the trial's end.
        foreach (var metric in trial.Phase.HasEnded() ? spec.Goal : [])
        {
            yield return StartComparison.WarnIfWorse(metric, trial.Report.StartMetrics, [.. untilResult]);
        }

        var skips = (long)trial.Report.Metrics.GetValueOrDefault(MetricNames.SkippedUpdates);
        if (skips > 0 && trial.Phase.HasEnded() && !trial.HasDiverged)
        {
            yield return $"has skipped {CountText.Format(skips, "optimizer step")} because of a NaN or an infinity; 'divco why {new TrialId(_id, trial.Index)}' names the examples";
        }
    }

    /// <summary>Returns what the first queued trial waits for, if none of the sweep's trials has devices. Otherwise, returns an empty text.</summary>
    private string FindWait(CoordinatorState state)
    {
        var reports = state.Live().Select(trial => live.Reports.GetValueOrDefault(trial.Index, trial.Report));
        var reasons = reports.Select(report => report.Waiting);
        return state.Phase == SweepPhase.Running && reports.All(report => report.Phase == TrialPhase.Queued)
            ? reasons.FirstOrDefault(reason => reason != "", "")
            : "";
    }

    /// <summary>Lists a collapse, advice, and metrics that couldn't be computed.</summary>
    private static List<string> ListUnusualReasons(TrialRecord trial)
    {
        List<string> warnings = [];
        if (trial.Collapse.Found is { } collapse && !trial.HasDiverged) // if the trial diverged, trial.Reason already says so
        {
            warnings.Add(CollapseText.Describe(collapse.Step, collapse.Reason));
        }
        else if (trial.Report.Advice is { } advice)
        {
            warnings.Add(advice);
        }

        if (trial.LastMeasured?.LeftOut is { } leftOut)
        {
            warnings.Add(leftOut);
        }

        return warnings;
    }

    private static Api.V1.State ToApiState(SweepPhase phase) =>
        phase switch
        {
            SweepPhase.Running => Api.V1.State.Running,
            SweepPhase.Stopping => Api.V1.State.Stopping,
            SweepPhase.Stopped => Api.V1.State.Stopped,
            SweepPhase.Succeeded => Api.V1.State.Succeeded,
            SweepPhase.Failed => Api.V1.State.Failed,
        };
}

/// <summary>Conversion from <see cref="TrialTimes"/> to the message of the public API.</summary>
internal static class TimeSpentView
{
    /// <summary>Adds up the times of several trials. Null if the trials have trained, but their times are unknown.</summary>
    public static TimeSpent? Create(IReadOnlyList<TrialRecord> trials)
    {
        var sum = new TimeSpent
        {
            IsPartial = trials.Any(trial => trial.Report.Times?.IsPartial ?? trial.StartedAt is not null),
        };
        var known = trials.Select(trial => trial.Report.Times).OfType<TrialTimes>().ToList();
        foreach (var times in known)
        {
            sum.Queued += times.Queued.TotalSeconds;
            sum.Preparing += times.Preparing.TotalSeconds;
            sum.Training += times.Training.TotalSeconds;
            sum.Repeating += times.Repeating.TotalSeconds;
            sum.Blocked += times.Blocked.TotalSeconds;
            sum.DeviceSeconds += times.DeviceTime.TotalSeconds;
        }

        return known.Count == 0 && sum.IsPartial ? null : sum;
    }
}
