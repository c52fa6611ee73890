using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Server;
using DivCo.Cluster.Tests.Trials;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests that rebuild the lost records of a sweep from the files in its results folder.</summary>
public sealed class RebuiltSweepTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly TrainedFolder _results = new();
    private readonly Dictionary<int, List<MetricsLine>> _reports = [];

    private string Results => Path.Combine(_folder.Path, "results");

    private string Decisions => Path.Combine(Results, DecisionFile.Name);

    [Theory]
    [InlineData("random", false)]
    [InlineData("tpe", true)]
    public async Task An_ended_sweep_comes_back_with_the_same_table(string method, bool stopsEarly)
    {
        var record = await Open("before");
        await record.Write(Begin(method, stopsEarly));
        await Run(record, turns: int.MaxValue);
        Assert.Equal(SweepPhase.Succeeded, record.State.Phase);
        Assert.Contains(record.State.Trials, trial => trial.HasDiverged);

        var rebuilt = Rebuild(record.State);
        Assert.Equal(Show(record.State), Show(rebuilt.State));
        Assert.Equal(("alice", "vision"), (rebuilt.State.SubmittedBy, rebuilt.State.Team));
        Assert.Equal(TimeSpentView.Create(record.State.Trials), TimeSpentView.Create(rebuilt.State.Trials));
        Assert.Empty(rebuilt.Events);
    }

    [Fact]
    public async Task A_running_sweep_comes_back_stopped_and_continues_with_the_same_decisions()
    {
        var record = await Open("before");
        await record.Write(Begin("tpe", stopsEarly: true));
        await Run(record, turns: 25);
        var (lost, written) = (record.State, await File.ReadAllTextAsync(Decisions, Cancellation));
        Assert.Equal(SweepPhase.Running, lost.Phase);

        // A server that is killed while it writes leaves an incomplete line, which must be ignored.
        await File.AppendAllTextAsync(Decisions, "{\"turn\": 2", Cancellation);
        var rebuilt = Rebuild(lost);
        Assert.Equal(SweepPhase.Stopped, rebuilt.State.Phase);
        Assert.Equal(
            lost.Trials.Select(trial => (trial.Checkpoints.Count, trial.Step)),
            rebuilt.State.Trials.Select(trial => (trial.Checkpoints.Count, trial.Step))
        );
        var wasTraining = lost.Live().Where(trial => trial.StartedAt is not null).ToList();
        Assert.NotEmpty(wasTraining);
        Assert.All(wasTraining, trial =>
        {
            var times = rebuilt.State.Trials[trial.Index].Report.Times!;
            Assert.Equal((trial.Report.Times!.DeviceTime, true), (times.DeviceTime, times.IsPartial));
        });
        var journal = Journal("after");
        Assert.True(await SweepRecord.TryRestore(journal, "s", rebuilt, written.Length));
        Assert.False(await SweepRecord.TryRestore(journal, "s", rebuilt, written.Length));

        record = await Open("after");
        Assert.Equal(rebuilt.State.Reason, record.State.Reason);
        await record.Write(SweepPlan.Resume(record.State, null));
        await Run(record, turns: int.MaxValue);
        Assert.Equal((SweepPhase.Succeeded, 12), (record.State.Phase, record.State.Trials.Count));
        Assert.StartsWith(written, await File.ReadAllTextAsync(Decisions, Cancellation), StringComparison.Ordinal);
        var replay = SweepReplay.Check(DecisionFile.Read(Decisions));
        Assert.Equal(("", "", null), (replay.Written, replay.Again, replay.Turn));
    }

    public void Dispose()
    {
        _results.Dispose();
        _folder.Dispose();
    }

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    private static CoordinatorState Begin(string method, bool stopsEarly)
    {
        var spec = Specs.Random(maxTrials: 12, maxConcurrent: 3);
        spec.Method = method;
        spec.EarlyTerminate = stopsEarly
            ? new EarlyTerminate
            {
                Type = "asha",
                MinSteps = 20,
                Eta = 3,
            }
            : null;
        return SweepPlan.Create(spec, DateTimeOffset.UnixEpoch) with { SubmittedBy = "alice", Team = "vision" };
    }

    /// <summary>Lets the live trials take turns. Each turn trains ten steps and writes a checkpoint. The third trial diverges at step 30.</summary>
    private async Task Run(SweepRecord record, int turns)
    {
        for (var turn = 0; turn < turns && !record.State.Phase.HasEnded(); turn++)
        {
            var state = record.State with
            {
                DecidedAt = record.State.DecidedAt.AddSeconds(1),
                CheckpointsToDelete = [],
            };
            var live = state.Live().ToList();
            if (live.Count > 0)
            {
                var trial = live[turn % live.Count];
                state = SweepPlan.ApplyReports(
                    state,
                    new Dictionary<int, TrialReport> { [trial.Index] = Train(trial, state.DecidedAt) }
                );
            }

            await record.Write(SweepPlan.Next(state), state);
        }
    }

    private TrialReport Train(TrialRecord trial, DateTimeOffset now)
    {
        var lines = _reports.TryGetValue(trial.Index, out var known) ? known : _reports[trial.Index] = [];
        var step = trial.Stop ? trial.Step : trial.Step + 10;
        var diverges = trial.Index == 2 && step == 30;
        var metrics = new Dictionary<string, double>
        {
            ["loss_g"] = diverges ? double.NaN : trial.Parameters.Fields["lambda_contra"].NumberValue + (1.0 / step),
            ["loss_d"] = 0.5,
        };
        if (!diverges)
        {
            (metrics["diversity"], metrics["sample_variance"]) = (0.25, 0.1);
        }

        if (!trial.Stop)
        {
            lines.Add(
                new MetricsLine($"s/{trial.Index}", step, 1, diverges ? LineKind.Losses : LineKind.Checkpoint, metrics)
            );
        }

        var latest = new LatestMetrics();
        lines.ForEach(latest.Add);
        var phase =
            diverges ? TrialPhase.Failed
            : trial.Stop ? TrialPhase.Stopped
            : TrialPhase.Running;
        phase = step == 100 ? TrialPhase.Succeeded : phase;
        var hasCheckpoint = !trial.Stop && !diverges;
        return Specs.Report(
            phase,
            trial.Run,
            hasCheckpoint ? [Specs.Checkpoint(step, 0) with { Metrics = metrics }] : []
        ) with
        {
            Step = step,
            Metrics = latest.Values,
            StartedAt = trial.StartedAt ?? now,
            EndedAt = phase.HasEnded() ? now : null,
            Times = new TrialTimes
            {
                IsPartial = trial.Index == 1,
                Until = now,
                Queued = TimeSpan.FromTicks(2_900_001),
                Training = TimeSpan.FromTicks(step * 1_234_567L),
                DeviceTime = TimeSpan.FromTicks(1_000_003 + (step * 1_234_567L)),
            },
        };
    }

    /// <summary>Rebuilds the record of a sweep from its decision file and from what its other files would contain.</summary>
    private RebuiltSweep Rebuild(CoordinatorState lost) =>
        RebuiltSweep.Create(
            [.. DecisionFile.Read(Decisions)],
            ResultsJson.Read<Sweep>(ResultsJson.Write(Show(lost))),
            (index, _) =>
                new TrialResults(
                    new FoundCheckpoints(
                        lost.Trials[index].Checkpoints.Count == 0 ? 0u : 1,
                        lost.Trials[index].Checkpoints,
                        []
                    ),
                    _reports.GetValueOrDefault(index) ?? []
                )
        );

    /// <summary>Returns the sweep and its trials as the API shows them.</summary>
    private Sweep Show(CoordinatorState state) =>
        SweepView.Create(
            "s",
            state,
            state.Trials,
            new LiveTrials(TimeProvider.System, NullLogger.Instance),
            _results.Options
        );

    private FolderJournal Journal(string name) =>
        new(new FolderStore(new FolderOptions { Path = Path.Combine(_folder.Path, name) }));

    private async Task<SweepRecord> Open(string name)
    {
        var store = new FolderStore(new FolderOptions { Path = Path.Combine(_folder.Path, name) });
        var record = new SweepRecord(
            "s",
            new StoredHead(store, "s"),
            new FolderJournal(store),
            new DecisionFile(Results),
            (_, _) => { }
        );
        await record.Open();
        return record;
    }
}
