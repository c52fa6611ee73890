using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cli.Tests.Connection;

/// <summary>Commands that read a results folder without a server.</summary>
public sealed class ResultsReaderTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public ResultsReaderTests()
    {
        var trial = new Trial
        {
            Id = "photos-1/0",
            State = State.Running,
            Step = 20,
            Steps = 40,
            TrialHash = "hash",
            Sample = "/elsewhere/photos-1/trials/0/samples/step-000020.png",
        };
        var sweep = new Sweep
        {
            Id = "photos-1",
            Spec = new SweepSpec { Name = "photos", Tags = { "cats" } },
            Status = new SweepStatus
            {
                State = State.Running,
                Reason = "1 running of 1 trials",
                Results = "/elsewhere/photos-1",
                Trials = { trial },
                Counts = new TrialCounts { Total = 1, Running = 1 },
            },
        };
        Write("sweep.json", ResultsJson.Write(sweep));
        Write(
            "trials/0/metrics.jsonl",
            """{"trial":"photos-1/0","step":10,"epoch":1,"kind":"losses","metrics":{"loss_g":2,"loss_d":null},"at":"2026-01-02T03:04:05Z"}"""
                + "\n{\"trial\":"
        );
        Write("trials/0/samples/step-000020.png", "");
        Write(
            "trials/0/logs/north.jsonl",
            """{"at":"2026-01-02T03:04:05Z","level":"information","text":"photos-1/0 begins"}""" + "\n"
        );
        Save(step: 20, epoch: 1);
    }

    /// <summary>The second quorum went back to step 20, and a worker saved step 27 while it shut down. sweep.json knows none of this.</summary>
    [Fact]
    public async Task The_newest_checkpoint_is_the_one_on_disk_from_which_the_trial_would_continue()
    {
        Save(step: 30, epoch: 1);
        var newest = Save(step: 27, epoch: 2);

        var listed = await Read<ListCheckpointsResponse>("checkpoints", "photos-1/0");
        Assert.Equal(["step-000020-e1", "step-000027-e2"], listed.Checkpoints.Select(checkpoint => checkpoint.Name));
        var trial = await Read<Trial>("get", "photos-1/0");
        Assert.Equal((27, newest.Path), (trial.Step, trial.Checkpoint.Path));
        Assert.Equal(newest.Manifest.WeightsSha256, trial.Checkpoint.WeightsSha256);
    }

    [Fact]
    public async Task A_damaged_checkpoint_is_named_and_the_one_before_it_is_shown()
    {
        File.AppendAllText(Path.Combine(Save(step: 30, epoch: 1).Path, "manifest.json"), " ");
        var trial = await Read<Trial>("get", "photos-1/0");
        Assert.Equal(20, trial.Checkpoint.Step);
        Assert.Contains("step-000030-e1", trial.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_checkpoint_with_other_settings_is_named_and_does_not_count()
    {
        Save(step: 30, epoch: 2, hash: "other");
        var trial = await Read<Trial>("get", "photos-1/0");
        Assert.Equal(20, trial.Checkpoint.Step);
        Assert.Mentions(trial.Reason, "step-000030-e2", "other");
        Assert.Single((await Read<ListCheckpointsResponse>("checkpoints", "photos-1/0")).Checkpoints);

        // Step 30 would be recomputed, which fails because the earlier checkpoint is only a dummy.
        Assert.Mentions((await Call("generate", "photos-1/0@30")).Error, "step-000020-e1");
    }

    [Theory]
    [InlineData("list")]
    [InlineData("get", "photos-1")]
    [InlineData("get", "photos-1/0")]
    [InlineData("why", "photos-1")]
    [InlineData("why", "photos-1/0")]
    [InlineData("watch", "photos-1")]
    public async Task Nothing_of_a_killed_sweep_claims_to_be_running(params string[] command)
    {
        Assert.DoesNotContain("running", (await Call(command)).Out, StringComparison.Ordinal);
        var json = (await Call([.. command, "-o", "json"])).Out;
        Assert.Contains("STATE_INTERRUPTED", json, StringComparison.Ordinal);
        Assert.DoesNotMatch("STATE_RUNNING|\"running\":1", json);
    }

    [Fact]
    public async Task A_sweep_runs_while_another_machine_touches_its_decisions()
    {
        Write("decisions.jsonl", "");
        var got = Read<Sweep>("get", "photos-1");
        while (await Task.WhenAny(got, Task.Delay(50, TestContext.Current.CancellationToken)) != got)
        {
            Write("decisions.jsonl", "\n");
        }

        Assert.Equal("1 running of 1 trials", (await got).Status.Reason);
    }

    [Theory]
    [InlineData("{}")]
    [InlineData("{\"status\": {\"trials\": [{}]}}")]
    [InlineData("{\"status\":")]
    public async Task A_damaged_sweep_is_listed_with_a_warning(string json)
    {
        Write("sweep.json", json);
        Assert.True(Assert.Single((await Read<ListSweepsResponse>("list")).Sweeps).Status.IsUnreadable);
        Assert.Mentions((await Call("list")).Error, "photos-1", "sweep.json");
    }

    [Fact]
    public async Task A_damaged_evaluation_does_not_hide_its_checkpoint()
    {
        Write("trials/0/checkpoints/step-000020-e1/evaluation.json", "{\"metrics\":");
        Assert.Contains("step-000020-e1", (await Call("checkpoints", "photos-1/0")).Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Sweeps_trials_checkpoints_and_histories_are_read_from_the_folder()
    {
        var list = await Call("list");
        Assert.Matches("photos-1 +interrupted .* 1 MB", list.Out);
        Assert.Contains("photos-1", (await Call("list", "--state", "interrupted")).Out, StringComparison.Ordinal);
        Assert.DoesNotContain("photos-1", (await Call("list", "--state", "running")).Out, StringComparison.Ordinal);
        Assert.DoesNotContain("photos-1", (await Call("list", "--tag", "dogs")).Out, StringComparison.Ordinal);
        Assert.Contains("photos-1", (await Call("list", "--tag", "cats")).Out, StringComparison.Ordinal);

        var got = await Call("get", "photos-1");
        Assert.Mentions(got.Out, "interrupted", "resume photos-1");
        Assert.Contains(
            Path.Combine(_folder, "photos-1", "trials", "0", "samples", "step-000020.png"),
            (await Call("get", "photos-1/0", "-o", "json")).Out,
            StringComparison.Ordinal
        );
        Assert.StartsWith(
            "photos-1 interrupted: to continue",
            (await Call("why", "photos-1")).Out,
            StringComparison.Ordinal
        );
        Assert.Mentions((await Call("why", "photos-1/0")).Out, "photos-1/0 interrupted\n", "photos-1/0 begins");
        Assert.Contains("step-000020-e1", (await Call("checkpoints", "photos-1/0")).Out, StringComparison.Ordinal);
        Assert.Equal(
            "step,at,loss_d,loss_g\n10,2026-01-02T03:04:05.0000000+00:00,NaN,2\n",
            (await Call("history", "photos-1/0")).Out
        );
        const string Logged = "2026-01-02T03:04:05.000Z north information: photos-1/0 begins\n";
        Assert.Equal(Logged, (await Call("logs", "photos-1/0")).Out);
    }

    [Fact]
    public async Task A_copy_has_the_name_of_its_folder_and_files_of_its_own()
    {
        var copy = Path.Combine(_folder, "copy");
        Directory.Move(Path.Combine(_folder, "photos-1"), copy);
        var got = await Call("get", "copy/0", "-o", "json");
        Assert.Equal(0, got.Code);
        Assert.Contains("copy/0", got.Out, StringComparison.Ordinal);
        Assert.Contains(Path.Combine(copy, "trials", "0", "samples"), got.Out, StringComparison.Ordinal);
        Assert.DoesNotContain("photos-1", got.Out, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("get", "sweep.json")]
    [InlineData("history", "trials/0/metrics.jsonl")]
    [InlineData("logs", "trials/0/logs/north.jsonl")]
    [InlineData("checkpoints", "trials/0/checkpoints/step-000020-e1")]
    [InlineData("checkpoints", "trials")]
    public async Task A_link_in_a_sweep_is_named_and_not_followed(string command, string place)
    {
        var link = Path.Combine(_folder, "photos-1", place);
        Directory.Move(link, Path.Combine(_folder, "Private"));
        File.CreateSymbolicLink(link, Path.Combine(_folder, "Private"));
        var call = await Call(command, "photos-1/0");
        Assert.NotEqual(0, call.Code);
        Assert.Mentions(call.Error, link, "is a link");
    }

    [Theory]
    [InlineData("sweep.json")]
    [InlineData("spec.yaml")]
    [InlineData("call.json")]
    [InlineData("identity")]
    [InlineData("decisions.jsonl")]
    [InlineData("trials/0/metrics.jsonl")]
    [InlineData("trials/0/skips.jsonl")]
    [InlineData("trials/0/logs/north.jsonl")]
    [InlineData("trials/0/checkpoints/step-000020-e1/manifest.json")]
    [InlineData("trials/0/checkpoints/step-000020-e1/trial.json")]
    [InlineData("trials/0/checkpoints/step-000020-e1/samples.json")]
    [InlineData("../.divco/records.json")]
    [InlineData("../.divco/run/a/lock")]
    [InlineData("../.divco/run/a/north.json")]
    [Trait("speed", "slow")]
    public async Task A_pipe_in_the_results_blocks_no_command(string place)
    {
        Write("../.divco/run/a/note", """{"Pid": 1, "Host": "north", "Sweep": "photos-1"}""");
        Write(place, "");
        var pipe = Path.Combine(_folder, "photos-1", place);
        File.Delete(pipe);
        using var mkfifo = Process.Start("mkfifo", [pipe]);
        await mkfifo.WaitForExitAsync(TestContext.Current.CancellationToken);

        var checkpoint = Path.Combine(_folder, "photos-1/trials/0/checkpoints/step-000020-e1");
        string[][] commands =
        [
            ["list"],
            ["get", "photos-1/0"],
            ["history", "photos-1/0"],
            ["logs", "photos-1/0"],
            ["checkpoints", "photos-1/0"],
            ["export", checkpoint, "--output-dir", Path.Combine(_folder, "exported")],
            ["delete", "photos-1", "--yes"],
        ];
        foreach (var command in commands)
        {
            var call = await Task.Run(() => Call(command))
                .WaitAsync(TimeSpan.FromMinutes(2), TestContext.Current.CancellationToken);
            Assert.DoesNotContain("Exception", call.Error, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData("damaged")]
    [InlineData("gone")]
    [InlineData("replaced")]
    public async Task A_finished_trial_means_its_recorded_checkpoint_or_an_error(string fate)
    {
        var folder = Path.Combine(_folder, "x", "trials", "0", "checkpoints");
        new UntrainedCheckpoint { Step = 2 }.Write(folder);
        var last = new UntrainedCheckpoint { Step = 4 }.Write(folder);
        var sweep = ResultsJson.Read<Sweep>(File.ReadAllText(Path.Combine(_folder, "photos-1", "sweep.json")));
        var state = new CheckpointFolder(folder).FindIntact(last, trialHash: null).Manifest.StateSha256;
        sweep.Spec.Goal.Clear();
        sweep.Spec.Goal.Add(new Metric { Name = "loss_g" });
        sweep.Status.State = State.Succeeded;
        sweep.Status.Trials[0] = new()
        {
            Id = "x/0",
            State = State.Succeeded,
            Checkpoint = new()
            {
                Step = 4,
                Epoch = 1,
                StateSha256 = state,
            },
        };
        Write("../x/sweep.json", ResultsJson.Write(sweep));
        Assert.Equal(0, (await Export("x/0")).Code);

        if (fate == "damaged")
        {
            File.AppendAllText(Path.Combine(last, "manifest.json"), " ");
        }
        else
        {
            Directory.Delete(last, recursive: true);
        }

        if (fate == "replaced")
        {
            new UntrainedCheckpoint
            {
                Step = 4,
                Model = new() { Width = 4 },
            }.Write(folder);
        }

        var refused = await Export("x/0");
        Assert.NotEqual(0, refused.Code);
        Assert.Mentions(refused.Error, last);
        Assert.Null((await Read<Trial>("get", "x/0")).Checkpoint);
        Assert.Equal(0, (await Export("x/0@2")).Code);

        Task<Divco> Export(string name) =>
            Call("export", name, "--output-dir", Path.Combine(_folder, $"{Guid.NewGuid():N}"));
    }

    [Fact]
    public async Task A_missing_sweep_is_reported_as_not_found_in_JSON_if_requested()
    {
        var missing = await Call("get", "photos-2", "--output", "json");
        Assert.Equal(3, missing.Code);
        Assert.StartsWith(
            """{"error":{"code":3,"kind":"notfound","messages":["there is no sweep photos-2 in """,
            missing.Out,
            StringComparison.Ordinal
        );
        Assert.Mentions(missing.Out, "photos-2", "photos-1");
        Assert.Equal(3, (await Call("get", "photos-1/7")).Code);
    }

    public void Dispose() => _folder.Dispose();

    private Task<Divco> Call(params string[] args) => Divco.RunAsync([.. args, "--results", _folder]);

    private async Task<T> Read<T>(params string[] args)
        where T : Google.Protobuf.IMessage<T>, new() => ResultsJson.Read<T>((await Call([.. args, "-o", "json"])).Out);

    private WrittenCheckpoint Save(int step, uint epoch, string hash = "hash") =>
        new CheckpointFolder(Path.Combine(_folder, "photos-1", "trials", "0", "checkpoints")).Write(
            new TrainingSnapshot(step, [new TensorRecord("weight", [1], new float[] { step })], []),
            new CheckpointFacts("photos-1/0", hash, epoch, "cpu", new Dictionary<string, double>())
        );

    private void Write(string name, string content)
    {
        var path = Path.Combine(_folder, "photos-1", name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, content);
    }
}
