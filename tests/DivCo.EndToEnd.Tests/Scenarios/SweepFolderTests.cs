using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that rm, mv and cp of a sweep's folder do what their users expect, between runs and while trials train.</summary>
public sealed class SweepFolderTests
{
    private const int Endless = 1_000_000;

    private static readonly string[] _simulated = ["--devices", "sim:1", "--sim-step", "2ms"];

    [Fact]
    [Trait("speed", "slow")]
    public Task A_server_follows_the_folders_while_it_trains() => FollowFolders(inRedis: false);

    [Fact]
    [Trait("speed", "long")]
    public Task A_server_with_Redis_follows_the_folders_while_it_trains() => FollowFolders(inRedis: true);

    [Fact]
    [Trait("speed", "long")]
    public async Task After_rm_the_same_job_trains_again()
    {
        await using var scenario = new Scenario();
        scenario.Environment["SLURM_JOB_ID"] = "1";
        var first = Hashes.From(await scenario.Run([.. Run(scenario, Spec(steps: 8)), "--id", "tiny"]));
        scenario.Environment.Remove("SLURM_JOB_ID");
        await Shell(scenario, "rm -r results/tiny");
        (await scenario.Run("delete", "tiny", "--yes")).MustEndWith(3);

        scenario.Environment["SLURM_JOB_ID"] = "2";
        var again = await scenario.Run([.. Run(scenario, Spec(steps: 8)), "--id", "tiny"]);
        Assert.Equal(first, Hashes.From(again));
        Assert.Equal(2, CheckpointFiles.Names(scenario, "tiny").Count());

        // A changed file is no longer refused either.
        await Shell(scenario, "rm -r results/tiny");
        Assert.NotEqual(first, Hashes.From(await scenario.Run([.. Run(scenario, Spec(steps: 4)), "--id", "tiny"])));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_whose_best_checkpoint_was_removed_or_swapped_does_not_succeed_again()
    {
        await using var scenario = new Scenario();
        await scenario.Server("lab");
        var spec = Spec(steps: 8).Replace("max_trials: 1", "max_trials: 2", StringComparison.Ordinal);
        var sweep = await scenario.Submit(spec, "--id", "s");
        var whole = (await sweep.WaitForSuccess()).Status;
        var best = TrialId.Parse(whole.Best).Index;
        var other = 1 - best;
        string[] submit = ["submit", scenario.Write("again.yaml", spec), "--resume", "--id"];

        await Shell(
            scenario,
            "cp -r results/s results/swapped && cd results/swapped/trials && mv 0 x && mv 1 0 && mv x 1"
        );
        var swapped = await scenario.Run([.. submit, "swapped"]);
        swapped.MustEndWith(2);
        Assert.Mentions(swapped.Errors, "results/swapped", "trial 0, 1");

        await Shell(scenario, $"rm -r results/s/trials/{other}");
        var warned = await scenario.Run([.. submit, "s"]);
        warned.MustSucceed();
        Assert.Mentions(warned.Errors, "results/s", $"trial {other}");

        await Shell(scenario, $"rm -r results/s/trials/{best}/checkpoints/{whole.Trials[best].Checkpoint.Name}");
        var refused = await scenario.Run([.. submit, "s"]);
        refused.MustEndWith(2);
        Assert.Mentions(refused.Errors, "resume s/N", "delete s/N");

        (await scenario.Run("delete", $"s/{other}", "--yes")).MustSucceed();
        (await scenario.Run("resume", $"s/{best}")).MustSucceed();
        var repaired = (await sweep.WaitForSuccess()).Status.Trials[best].Checkpoint;
        Assert.Equal(whole.Trials[best].Checkpoint.WeightsSha256, repaired.WeightsSha256);
        var accepted = await scenario.Run([.. submit, "s"]);
        accepted.MustSucceed();
        Assert.DoesNotContain("s/N", accepted.Errors, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_folder_whose_new_name_is_no_id_is_named_with_and_without_a_server()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("lab");
        await (await scenario.Submit(Spec(steps: 4), "--id", "s")).WaitForSuccess();
        await Shell(scenario, "mv results/s results/s_old");
        Assert.Mentions((await scenario.Run("list")).Errors, "results/s_old", "rename");
        await server.Stop();
        Assert.Mentions((await scenario.Run("list", "--results", "results")).Errors, "results/s_old", "rename");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_folder_from_another_machine_wins_over_the_record_of_a_killed_run()
    {
        await using var scenario = new Scenario();
        var real = Hashes.From(
            await scenario.Run([.. Run(scenario, Spec(steps: 8)), "--id", "tiny", "--results", "cluster"])
        );
        var home = scenario.Divco([.. Run(scenario, Spec(Endless)), "--id", "tiny"]);
        await WaitForStep(scenario, "tiny", 60);
        scenario.Processes.KillAll();
        await home.WaitForExit();
        await Shell(scenario, "rm -r results/tiny && cp -r cluster/tiny results/tiny");

        var more = Spec(steps: 12)
            .Replace("    batch_size", "    start_from: tiny\n    batch_size", StringComparison.Ordinal);
        var continued = await scenario.Run([.. Run(scenario, more), "--id", "more"]);
        continued.MustSucceed();
        Assert.Mentions(continued.Errors, "step 8", "tiny/0");
        Assert.Equal(real, Hashes.From(await scenario.Run("get", "tiny", "--output", "json")));
        await Shell(scenario, "diff -r cluster/tiny results/tiny");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_run_whose_folder_is_renamed_ends_and_continues_under_the_new_name()
    {
        await using var scenario = new Scenario();
        var run = Run(scenario, Spec(steps: 60, every: 10));
        var whole = await BaselineRun.Short.Hashes();
        var renamed = scenario.Divco([.. run, "--id", "old"]);
        await WaitForStep(scenario, "old", 4);
        await Shell(scenario, "mv results/old results/new");
        Assert.Equal(1, await renamed.WaitForExit(Deadline.Training));
        Assert.Mentions(renamed.Errors.Text, "results/old", "renamed");

        Assert.Equal(whole, Hashes.From(await scenario.Run([.. run, "--id", "new"])));
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "old")));
        (await scenario.Run("generate", "new", "--count", "1")).MustSucceed();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_waits_for_its_volume_and_gets_the_same_weights()
    {
        await using var scenario = new Scenario();
        await scenario.Server("lab");
        var whole = await BaselineRun.Short.Hashes();
        var sweep = await scenario.Submit(Spec(steps: 60, every: 10), "--id", "s");
        await sweep.WaitForCheckpoint(4);
        await Shell(scenario, "mv results unmounted && mkdir results");
        await sweep.WaitUntil("wait for its folder", now =>
            now.Status is { IsUnavailable: true, Trials: [{ HasProblem: true }] }
        );
        var refused = await scenario.Run("delete", "s", "--yes");
        Assert.Mentions(refused.Errors, "results/s", "mount");

        await Shell(scenario, "rmdir results && mv unmounted results");
        Assert.Equal(whole, Hashes.From(await sweep.WaitForSuccess()));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_login_node_shows_the_sweep_of_a_job_as_running_until_it_ends()
    {
        await using var scenario = new Scenario();
        scenario.Environment["SLURM_JOB_ID"] = "1";
        var job = scenario.Divco([.. Run(scenario, Spec(Endless)), "--id", "tiny"]);
        await WaitForStep(scenario, "tiny", 4);
        scenario.Environment.Remove("SLURM_JOB_ID");

        // The job's server only answers on its own node.
        await Shell(scenario, "rm results/.divco/run/*/*.json");
        foreach (var command in new[] { "get tiny", "list" })
        {
            var shown = await scenario.Run([.. command.Split(' '), "--results", "results"]);
            Assert.Contains("running", shown.Output, StringComparison.Ordinal);
            Assert.DoesNotContain("interrupted", shown.Output, StringComparison.Ordinal);
        }

        var watch = scenario.Divco("watch", "tiny", "--results", "results");
        await Deadline.Until("the watch to begin", () =>
            watch.Output.Text.Contains("running", StringComparison.Ordinal)
        );
        job.Send(Signal.Terminate);
        await watch.WaitForExit(Deadline.Training);
        Assert.Mentions(watch.Output.Text, "running", "stopped");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Of_two_runs_of_a_sweep_that_start_together_without_file_locks_one_is_refused()
    {
        await using var scenario = new Scenario();
        scenario.Environment["SLURM_JOB_ID"] = "1";
        scenario.Environment["DOTNET_SYSTEM_IO_DISABLEFILELOCKING"] = "1";
        var run = Run(scenario, Spec(Endless));
        DivcoProcess[] runs = [scenario.Divco([.. run, "--id", "a"]), scenario.Divco([.. run, "--id", "a"])];
        await Deadline.Until("one run to end", () => runs.Any(one => one.HasExited));
        var refused = runs.First(one => one.HasExited);
        Assert.Equal(2, await refused.WaitForExit());
        await WaitForStep(scenario, "a", 4);
        Assert.Single(new ResultsLayout(scenario.Results).ListSweeps());
    }

    private static async Task FollowFolders(bool inRedis)
    {
        if (inRedis)
        {
            Redis.SkipIfMissing();
        }

        await using var scenario = new Scenario();
        string[] storage = inRedis ? ["--redis", (await Redis.Start(scenario)).Endpoints] : [];
        await scenario.Server("lab", options: [.. _simulated, .. storage]);
        var results = new ResultsLayout(scenario.Results).Simulated;
        var a = await scenario.Submit(Spec(Endless, every: 100), "--id", "a");
        await Deadline.Until("a checkpoint in the decisions", () =>
            File.ReadAllText(results.GetSweep("a").Decisions).Contains("\"name\":\"step-", StringComparison.Ordinal)
        );

        // The only device is free for the next sweep with this id, and its first trial isn't that of the old one.
        await Shell(scenario, $"mv {results.Root}/a {results.Root}/b");
        var submitted = await scenario.Run("submit", scenario.Write("short.yaml", Spec(steps: 8)), "--id", "a");
        Assert.Mentions(submitted.Errors, $"{results.Root}/a", "removed");
        var first = Assert.Single((await a.WaitForSuccess()).Status.Trials);
        Assert.Equal(8, first.Checkpoint.Step);
        Assert.Equal(2, Directory.GetDirectories(results.GetSweep("a").GetTrial(0).Checkpoints).Length);

        var b = scenario.Sweep("b");
        var moved = (await b.WaitForEnd(State.Stopped)).Status.Trials[0].Checkpoint;
        await b.Resume();
        await b.WaitForCheckpoint(moved.Step + 200);

        // A finished sweep replaces the one that trains. Nothing of the latter gets into its folder.
        await Deadline.Until("the files of a", () => File.Exists(results.GetSweep("a").History));
        await Shell(scenario, $"cd {results.Root} && cp -r a .new && cp -r a .expected && mv b .old && mv .new b");
        Assert.Equal(first.Checkpoint.StateSha256, (await b.WaitForSuccess()).Status.Trials[0].Checkpoint.StateSha256);
        await Shell(scenario, $"rm -r {results.Root}/a");
        await (await scenario.Submit(Spec(steps: 8), "--id", "a")).WaitForSuccess();
        await Shell(scenario, $"cd {results.Root} && diff -r .expected b");

        // The copy goes on without its original.
        (await scenario.Run("extend", "b", "--trials", "1")).MustSucceed();
        Assert.Equal(2, (await b.WaitForSuccess()).Status.Counts.Succeeded);
        Assert.Equal(1, (await a.WaitForSuccess()).Status.Counts.Total);
        (await scenario.Run("delete", "b", "--yes")).MustSucceed();
        Assert.False(Directory.Exists(results.GetSweep("b").Root));
        await (await scenario.Submit(Spec(steps: 4), "--id", "b")).WaitForSuccess();
    }

    private static string Spec(int steps, int every = 4) => Specs.Tiny(steps, workers: 1, every);

    private static string[] Run(Scenario scenario, string spec) =>
        ["run", scenario.Write($"{Guid.NewGuid():N}.yaml", spec), "--devices", "cpu:1", "--output", "json"];

    private static async Task Shell(Scenario scenario, string command)
    {
        var shell = scenario.Start("sh", "sh", ["-c", command]);
        Assert.True(await shell.WaitForExit() == 0, $"{shell}");
    }

    private static Task WaitForStep(Scenario scenario, string sweep, int step)
    {
        var pictures = new ResultsLayout(scenario.Results).GetSweep(sweep).GetTrial(0);
        return Deadline.Until(
            $"{sweep} to reach step {step}",
            () => pictures.ListPictures().Any(one => one.Step >= step),
            Deadline.Training
        );
    }
}
