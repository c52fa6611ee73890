using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Trials;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests that a sweep comes back from its decisions.jsonl if its record is lost or old.</summary>
public sealed class DecisionFileTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly TrainedFolder _results = new();
    private readonly Dictionary<int, List<MetricsLine>> _reports = [];

    private string Results => Path.Combine(_folder.Path, "results", "s");

    private string Decisions => Path.Combine(Results, "decisions.jsonl");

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

        var found = (await Open("after")).State;
        Assert.Equal(Show(record.State), Show(found));
        Assert.Equal(("alice", "vision"), (found.SubmittedBy, found.Team));
    }

    [Fact]
    public async Task A_running_sweep_without_a_record_is_only_shown_until_a_user_resumes_it()
    {
        var record = await Open("before");
        await record.Write(Begin("tpe", stopsEarly: true));
        await Run(record, turns: 25);
        var lost = record.State;
        Assert.Equal(SweepPhase.Running, lost.Phase);

        // A server that is killed while it writes leaves an incomplete line, which must be ignored.
        await File.AppendAllTextAsync(Decisions, "{\"turn\": 2", Cancellation);
        var written = await File.ReadAllTextAsync(Decisions, Cancellation);
        var found = await Open("after");
        await found.CompleteCopy();
        Assert.Equal((SweepPhase.Stopped, true), (found.State.Phase, found.State.IsAtRest()));
        Assert.Equal(Summarize(lost), Summarize(found.State));
        var wasTraining = lost.Live().Where(trial => trial.StartedAt is not null).ToList();
        Assert.NotEmpty(wasTraining);
        Assert.All(wasTraining, trial =>
        {
            var times = found.State.Trials[trial.Index].Report.Times!;
            Assert.Equal((trial.Report.Times!.DeviceTime, true), (times.DeviceTime, times.IsPartial));
        });

        // Another cluster may be training the sweep, so nothing was written, and its next decision is noticed.
        Assert.Equal(written, await File.ReadAllTextAsync(Decisions, Cancellation));
        Assert.Equal((false, false), ((await Open("after")).IsKnown, await found.IsStale()));
        record = await Open("before");
        Assert.True(await found.IsStale());

        found = await Open("after");
        await found.Write(SweepControl.Resume(found.State, null));
        File.Delete(Decisions);
        found = await Open("after");
        Assert.Equal(Summarize(record.State), Summarize(found.State));
        await Run(found, turns: int.MaxValue);
        Assert.Equal((SweepPhase.Succeeded, 12), (found.State.Phase, found.State.Trials.Count));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_sweep_is_left_to_the_cluster_that_trains_it_until_that_is_gone(bool hasOldRecord)
    {
        var first = await Open("first");
        await first.Write(Begin("random", stopsEarly: false));
        if (hasOldRecord)
        {
            BackUp("first", "second");
        }

        await Run(first, turns: 5);
        var written = await File.ReadAllTextAsync(Decisions, Cancellation);

        var isAlive = true;
        var second = await Open("second", meanwhile: () => isAlive ? first.Touch() : Task.CompletedTask);
        await second.CompleteCopy();
        Assert.True(await second.IsTrainedElsewhere());
        Assert.False(await first.IsTrainedElsewhere());
        Assert.True(second.State.IsAtRest());
        Assert.Equal(written, await File.ReadAllTextAsync(Decisions, Cancellation));

        isAlive = false;
        Assert.False(await second.IsTrainedElsewhere());
    }

    [Fact]
    public async Task A_silent_cluster_on_the_same_results_keeps_its_sweep_until_a_user_resumes_it()
    {
        var first = await Open("first");
        await first.Write(Begin("random", stopsEarly: false));
        Assert.Null((await Open("second")).OtherCluster); // as if the folder were a copy from elsewhere

        await File.WriteAllTextAsync(new SweepFolder(Results).Results.GetRedisNote("first"), "", Cancellation);
        var second = await Open("second");
        Assert.Equal("first", second.OtherCluster);
        await second.Write(SweepControl.Resume(second.State, null));
        Assert.Null(second.OtherCluster);
    }

    [Fact]
    public async Task A_trial_writes_nothing_into_an_earlier_copy_of_its_sweep()
    {
        var record = await Open("first");
        await record.Write(Begin("random", stopsEarly: false));
        var claim = record.Claim!;
        Records.Copy(Results, _folder.File("copy"));
        await Run(record, turns: 5);
        claim.Require();

        Records.Copy(_folder.File("copy"), Results);
        var error = Assert.Throws<IOException>(() => claim.Write(Results, _ => { }));
        Assert.Mentions(error.Message, Results, "earlier copy");
    }

    [Fact]
    public async Task An_ended_sweep_that_another_cluster_has_resumed_is_left_to_it()
    {
        var first = await Open("first");
        await first.Write(SweepControl.Interrupt(Begin("random", stopsEarly: false)));
        var second = await Open("second");
        Assert.False(await second.IsTrainedElsewhere());
        await second.Write(SweepControl.Resume(second.State, null));
        Assert.True(await first.IsStale());
        first = await Open("first", meanwhile: second.Touch);
        Assert.True(await first.IsTrainedElsewhere());
    }

    [Fact]
    public async Task An_old_record_catches_up_with_the_folder_and_keeps_that()
    {
        var current = await Open("current");
        await current.Write(Begin("tpe", stopsEarly: true));
        await Run(current, turns: 3);
        BackUp("current", "old");
        await Run(current, turns: 25);

        var old = await Open("old");
        Assert.Equal((SweepPhase.Running, Summarize(current.State)), (old.State.Phase, Summarize(old.State)));
        File.Delete(Decisions);
        Assert.Equal(Summarize(current.State), Summarize((await Open("old")).State));
    }

    [Theory]
    [InlineData(0, null)]
    [InlineData(3, null)]
    [InlineData(3, "damaged")]
    public async Task A_damaged_file_is_not_believed_and_is_kept(int line, string? text)
    {
        var record = await Open("before");
        await record.Write(Begin("random", stopsEarly: false));
        await Run(record, turns: 6);
        List<string?> lines = [.. await File.ReadAllLinesAsync(Decisions, Cancellation)];
        lines[line] = text;
        await File.WriteAllLinesAsync(Decisions, lines.OfType<string>(), Cancellation);

        // A stranger's folder may have a link in the place of the copy.
        var mine = Path.Combine(_folder.Path, "mine");
        File.CreateSymbolicLink($"{Decisions}.old-{new FileInfo(Decisions).Length}", mine);

        record = await Open("after");
        Assert.Null(record.State.Spec);
        await record.Write(Begin("random", stopsEarly: false));
        Assert.False(File.Exists(mine));
        var kept = Assert.Single(Directory.GetFiles(Results, "*.old-*"));
        Assert.Equal(lines.OfType<string>(), await File.ReadAllLinesAsync(kept, Cancellation));
    }

    [Theory]
    [InlineData("\"state_sha256\":\"state\"", "\"state_sha256\":\"/../../../../thesis\"")]
    [InlineData("\"name\":\"step-", "\"name\":\"../../../../other/trials/0/checkpoints/step-")]
    [InlineData(
        "\"checkpoints_to_delete\":[]",
        "\"checkpoints_to_delete\":[{\"trial\":0,\"name\":\"/step-000010-e1\"}]"
    )]
    [InlineData("\"index\":0,\"parameters\":{", "\"index\":0,\"parameters\":{\"origin\":\"../../thesis\",")]
    [InlineData("\"task\":", "\"origin\":\"../../thesis\",\"task\":")]
    public async Task A_file_with_a_path_in_place_of_a_name_is_not_believed(string text, string hostile)
    {
        var record = await Open("before");
        await record.Write(Begin("random", stopsEarly: false));
        await Run(record, turns: 6);
        var written = await File.ReadAllTextAsync(Decisions, Cancellation);
        Assert.Contains(text, written, StringComparison.Ordinal);
        await File.WriteAllTextAsync(Decisions, written.Replace(text, hostile, StringComparison.Ordinal), Cancellation);
        Assert.Null((await Open("after")).State.Spec);
        Assert.Mentions(DecisionFile.FindFault(new(Results))!, Decisions);
    }

    [Theory]
    [InlineData("random", false)]
    [InlineData("tpe", true)]
    public async Task A_malformed_file_is_refused_or_gives_a_sweep_that_can_be_shown_and_resumed(
        string method,
        bool stopsEarly
    )
    {
        var record = await Open("before");
        await record.Write(Begin(method, stopsEarly));
        await Run(record, turns: 14);
        var last = new DecisionFile(new(Results), NullLogger.Instance).ReadLast()!;
        var valid = last.CreateSnapshot(record.State).Single().ToJson();
        await FileMutations.AssertHandled(FileMutations.OfJsonFile(valid, 200), Decisions, async bytes =>
        {
            await File.WriteAllBytesAsync(Decisions, [.. bytes, (byte)'\n'], Cancellation);
            var file = new DecisionFile(new(Results), NullLogger.Instance);
            if (file.Read() is not { } state)
            {
                return Decisions;
            }

            if (state.Spec is not null)
            {
                var stopped = SweepControl.Interrupt(state);
                ResultsJson.Write(Show(stopped));
                Show(SweepPlan.Next(SweepControl.Resume(stopped, null)));
            }

            return null;
        });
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
        return SweepPlan.Create(ResolvedSpec.Of(spec).Complete, DateTimeOffset.UnixEpoch) with
        {
            SubmittedBy = "alice",
            Team = "vision",
        };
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
                    new Dictionary<int, TrialReport>
                    {
                        [trial.Index] = Train(trial, state.DecidedAt) with { Identity = state.Identity },
                    }
                );
            }

            await record.Write(SweepPlan.Next(state));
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
            metrics["diversity"] = 0.25;
            metrics["sample_variance"] = 0.1;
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
            HasDiverged = diverges,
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

    private static string Summarize(CoordinatorState state) =>
        string.Join(
            '\n',
            state.Trials.Select(trial =>
                $"{trial.Parameters} {trial.Step} {trial.Values.Count} {trial.Checkpoints.LastOrDefault()?.Name}"
            )
        );

    /// <summary>Returns the sweep and its trials as the API shows them.</summary>
    private Sweep Show(CoordinatorState state) =>
        new SweepView("s", new LiveTrials(TimeProvider.System, NullLogger.Instance), _results.Options).Create(
            state,
            state.Trials
        );

    private void BackUp(string cluster, string backup) =>
        Records.Copy(Path.Combine(_folder.Path, cluster), Path.Combine(_folder.Path, backup));

    /// <param name="cluster">Each name has its own journal. All share the sweep's folder.</param>
    private Task<SweepRecord> Open(string cluster, Func<Task>? meanwhile = null) =>
        Records.Open(
            Records.Journal(Path.Combine(_folder.Path, cluster)),
            Results,
            meanwhile: meanwhile,
            cluster: cluster
        );
}
