using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>The stored state of a sweep, rebuilt from the files in its results folder.</summary>
/// <param name="Events">Lines to add to decisions.jsonl. They mark a sweep that was running as stopped. Empty if the sweep had already ended.</param>
internal sealed record RebuiltSweep(CoordinatorState State, IReadOnlyList<SweepEvent> Events)
{
    private const string Lost = "stopped because its records were lost";

    /// <summary>
    /// Rebuilds a sweep's state from decisions.jsonl and the other result files. A sweep that had ended stays as it was. A
    /// sweep that was running is marked as stopped: another cluster may still be training it, and only a user can know that.
    /// </summary>
    /// <param name="decisions">All lines of decisions.jsonl, in their order. The first line contains the spec.</param>
    /// <param name="summary">The content of sweep.json. Null if the file can't be read.</param>
    /// <param name="results">Returns the results of a trial, given its index and its complete spec.</param>
    public static RebuiltSweep Create(
        IReadOnlyList<SweepEvent> decisions,
        Sweep? summary,
        Func<int, TrialSpec, TrialResults> results
    )
    {
        var empty = new CoordinatorState
        {
            SubmittedBy = summary?.Status.HasSubmittedBy == true ? summary.Status.SubmittedBy : null,
            Team = summary?.Status.HasTeam == true ? summary.Status.Team : null,
        };
        var decided = CatchUp(empty, decisions, summary, results);
        var state = decided.Phase.HasEnded() ? decided : SweepPlan.End(Stop(decided));
        return new RebuiltSweep(
            state,
            [
                .. SweepEvent
                    .Diff(decided, state, SweepEventKind.Asked)
                    .Select(one => one with { Turn = state.EarlierTurns + 1, At = state.DecidedAt }),
            ]
        );
    }

    /// <summary>Applies the decisions that a record lacks, and reads the results of the trials that they concern.</summary>
    /// <param name="missing">The lines of decisions.jsonl after the record's last turn. There is at least one.</param>
    /// <inheritdoc cref="Create"/>
    public static CoordinatorState CatchUp(
        CoordinatorState recorded,
        IReadOnlyList<SweepEvent> missing,
        Sweep? summary,
        Func<int, TrialSpec, TrialResults> results
    )
    {
        var decided = missing.Aggregate(recorded, (state, one) => one.Apply(state));
        var shown = (summary?.Status.Trials ?? []).ToDictionary(trial => TrialId.Parse(trial.Id).Index);
        var completed =
            from index in missing.Select(one => one.Trial).OfType<int>().Distinct()
            let trial = decided.Trials[index]
            let resolved = SweepPlan.Resolve(decided.Spec!, trial)
            let last = shown.GetValueOrDefault(index)
            let times = FindTimes(trial, last?.TimeSpent, last?.EndedAt, missing[^1].At)
            select Complete(
                decided.Spec!,
                trial with
                {
                    Resolved = resolved,
                    Report = trial.Report with { Times = times },
                },
                last,
                results(index, resolved)
            );
        var state = decided with
        {
            SubmittedAt = recorded.Spec is null ? missing[0].At : recorded.SubmittedAt,
            DecidedAt = missing[^1].At,
            EarlierTurns = missing[^1].Turn,
            Trials = TrialList.From(decided.Trials).With([.. completed]),
        };
        return state.Phase.HasEnded() ? SweepPlan.End(state) : state;
    }

    /// <summary>Adds to the trial what decisions.jsonl doesn't contain: metrics, checkpoints, and details that sweep.json shows.</summary>
    /// <param name="shown">The trial as shown in sweep.json. Null if the file doesn't list the trial.</param>
    private static TrialRecord Complete(SweepSpec spec, TrialRecord trial, Trial? shown, TrialResults results)
    {
        var (latest, evaluated) = (new LatestMetrics(), new List<CheckpointEntry>());
        foreach (var line in results.Reports)
        {
            latest.Add(line);
            if (line.Kind == LineKind.Checkpoint)
            {
                evaluated.Add(
                    new CheckpointEntry("", "", "", line.Step, line.Epoch, line.Metrics.ToDictionary(), "", "", default)
                );
            }
        }

        // A borrowed checkpoint only counts if the trial has listed it: the others are states from which it started.
        var newest = trial.Checkpoints.LastOrDefault();
        var own = results.Checkpoints.Intact.Where(entry =>
            entry.Epoch >= trial.FirstEpoch && (!entry.IsBorrowed || entry.Step <= newest?.Step)
        );
        var checkpoints = CheckpointLedger.Update([], [.. own], spec, trial.Resolved!).Ledger;
        return trial with
        {
            Step = latest.Step,
            Report = trial.Report with
            {
                Metrics = latest.Values,
                Epoch = Math.Max(shown?.Epoch ?? 0, results.Checkpoints.HighestEpoch),
                Remark = shown?.Remark,
                Reused = shown?.Reused is { } reused ? new ReusedSteps(reused.TrialId, reused.Steps) : null,
            },
            Checkpoints = checkpoints,
            Values = SweepPlan.MergeValues(spec, trial.Values, checkpoints),
            Collapse = Complete(trial.Collapse, new CollapseWatch().Add(evaluated, trial.Resolved!), shown?.Collapse),
        };
    }

    /// <summary>
    /// Returns how a trial has spent its time, according to sweep.json. If the trial
    /// trained after that file was written, the times are marked as incomplete.
    /// </summary>
    /// <param name="shown">The times in sweep.json. Null if it has none.</param>
    /// <param name="endedAt">When the trial ended, according to sweep.json.</param>
    private static TrialTimes? FindTimes(
        TrialRecord trial,
        TimeSpent? shown,
        Timestamp? endedAt,
        DateTimeOffset lastDecision
    )
    {
        var isRunning = trial.Phase.IsLive();
        var until = isRunning ? lastDecision : trial.EndedAt ?? lastDecision;
        var isComplete = trial.StartedAt is null || (!isRunning && trial.EndedAt == endedAt?.ToDateTimeOffset());
        var times = TimeSpentView.Parse(shown, until);
        return times is null || isComplete ? times : times with { IsPartial = true };
    }

    /// <param name="decided">The state according to decisions.jsonl. It shows whether the trial has collapsed, but not why.</param>
    /// <param name="watch">The metrics of all checkpoints.</param>
    /// <param name="shown">The collapse that sweep.json describes. Null if there is none.</param>
    private static CollapseWatch Complete(CollapseWatch decided, CollapseWatch watch, Collapse? shown)
    {
        if (decided.Found is null)
        {
            return watch with { Found = null };
        }

        var finding = shown is null
            ? watch.Found ?? decided.Found
            : new CollapseFinding(shown.Step, shown.Reason, shown.Evidence.ToDictionary());
        return watch with { Found = finding };
    }

    /// <summary>
    /// Marks a running sweep and its trials as stopped. If a user resumes the sweep, the trials continue from their last checkpoints.
    /// </summary>
    private static CoordinatorState Stop(CoordinatorState state)
    {
        var stopped = SweepPlan.Stop(state, state.StopReason ?? Lost);
        return stopped with
        {
            Trials =
            [
                .. stopped.Trials.Select(trial =>
                    trial.Phase.IsLive()
                        ? TimeLimits.CountTrainingTime(trial, TrialPhase.Stopped, state.DecidedAt) with
                        {
                            Phase = TrialPhase.Stopped,
                            Reason = Lost,
                            EndedAt = state.DecidedAt,
                        }
                        : trial
                ),
            ],
        };
    }
}

/// <param name="Reports">The lines of metrics.jsonl, read from the file while the caller enumerates them.</param>
internal sealed record TrialResults(FoundCheckpoints Checkpoints, IEnumerable<MetricsLine> Reports);
