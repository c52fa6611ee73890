using System.Text.Json;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that no old record, other hardware or deletion costs trained work, or files that divco didn't write.</summary>
public sealed class TrainedWorkTests
{
    private const string Search = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: search}
        spec:
          seed: 7
          method: tpe
          goal: {diversity: maximize}
          parameters:
            lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
          limits: {max_trials: 3, max_concurrent: 1}
          trial:
            task: class_conditional
            dataset: {name: modes}
            steps: 400
            report_every: 10
            checkpoint: {every: 10, keep_last: 2, keep_best: 0}
        """;

    private static readonly string[] _simulated = ["--devices", "sim:1", "--sim-step", "2ms"];

    [Fact]
    [Trait("speed", "long")]
    public async Task An_old_backup_of_Redis_loses_no_step_and_no_trial()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var server = await scenario.Server("lab", options: ["--redis", redis.Endpoints, .. _simulated]);
        var sweep = await scenario.Submit(Search, "--id", "s");
        await sweep.WaitForCheckpoint(10);
        redis.BackUp();
        (await scenario.Run("extend", "s", "--trials", "1")).MustSucceed();
        var before = await sweep.WaitForSuccess();
        await server.Stop();
        var files = ListTrained(scenario);

        await redis.RestoreBackup();
        await server.Start();
        AssertSameTrials(before, await sweep.WaitForSuccess());
        Assert.Equal(files, ListTrained(scenario));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Without_records_and_decisions_a_sweep_adopts_the_trials_in_its_folder()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("lab", options: _simulated);
        var sweep = await scenario.Submit(Search, "--id", "s");
        var before = await sweep.WaitForSuccess();
        await server.Stop();
        var files = ListTrained(scenario);
        Directory.Delete(scenario.Data, recursive: true);
        File.Delete(Path.Combine(scenario.Results, "_simulated", "s", "decisions.jsonl"));

        await server.Start();
        await scenario.Submit(Search, "--id", "s");
        AssertSameTrials(before, await sweep.WaitForSuccess());
        Assert.Equal(files, ListTrained(scenario));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task On_another_hardware_class_run_ends_and_names_the_option_that_continues()
    {
        await using var scenario = new Scenario();
        var file = scenario.Write("sweep.yaml", Specs.Tiny(steps: 12, workers: 1));
        string[] run = ["run", file, "--id", "s", "--devices", "cpu:1", "--output", "json"];
        scenario.Environment["DIVCO_SERVER_STOP_AFTER_STEP"] = "6";
        await scenario.Run(run);
        scenario.Environment.Clear();
        var trial = Path.Combine(scenario.Results, "s", "trials", "0");
        var history = File.ReadAllText(Path.Combine(trial, "metrics.jsonl"));
        string[] saved = ["step-000004-e1", "step-000006-e1"];

        // This names the same libtorch in another way, which changes the hardware class as an update does.
        scenario.Environment["DIVCO_LIBTORCH"] = Path.Combine(Path.GetDirectoryName(Installation.Divco)!, "libtorch");
        var refused = await scenario.Run(run);
        Assert.Equal(1, refused.ExitCode);
        Assert.Contains("--inexact", refused.Errors, StringComparison.Ordinal);
        Assert.Equal(saved, CheckpointFiles.Names(scenario, "s"));
        Assert.Equal(history, File.ReadAllText(Path.Combine(trial, "metrics.jsonl")));

        var continued = await scenario.Run([.. run, "--inexact"]);
        continued.MustSucceed();
        Assert.Contains("inexact", continued.Output, StringComparison.Ordinal);
        var last = Path.Combine(trial, "checkpoints", CheckpointFiles.Names(scenario, "s").Last(), "manifest.json");
        var manifest = JsonSerializer.Deserialize<JsonElement>(File.ReadAllText(last));
        Assert.Equal(12, manifest.GetProperty("step").GetInt32());
        Assert.True(manifest.TryGetProperty("inexact", out var mark) && mark.GetBoolean());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_neither_takes_over_nor_deletes_files_of_the_user()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("lab", devices: 2);
        Directory.CreateDirectory(Path.Combine(scenario.Results, "photos"));
        var photo = scenario.Write("results/photos/cat.png", "cat");
        var refused = await scenario.Run("submit", scenario.Write("sweep.yaml", Specs.Tiny()), "--id", "photos");
        Assert.NotEqual(0, refused.ExitCode);
        Assert.Equal([photo], Directory.GetFileSystemEntries(Path.Combine(scenario.Results, "photos")));

        // Everything that a real training writes must go.
        await (await scenario.Submit(Specs.Tiny(steps: 4), "--id", "whole")).WaitForSuccess();
        var notes = scenario.Write("results/whole/trials/0/notes.txt", "mine");
        Assert.Contains("notes.txt", (await scenario.Run("delete", "whole", "--yes")).Output, StringComparison.Ordinal);
        Assert.Equal(
            [notes],
            Directory.GetFiles(Path.Combine(scenario.Results, "whole"), "*", SearchOption.AllDirectories)
        );

        // A deletion that a kill has interrupted ends when the sweep is next used.
        await (await scenario.Submit(Specs.Tiny(steps: 4), "--id", "half")).WaitForSuccess();
        await server.Stop();
        var half = Path.Combine(scenario.Results, "half");
        File.Move(Path.Combine(half, "spec.yaml"), Path.Combine(half, "spec.yaml.deleting"));
        await server.Start();
        Assert.DoesNotContain("half", (await scenario.Run("list")).Output, StringComparison.Ordinal);
        Assert.False(Directory.Exists(half));
    }

    /// <summary>The server still remembers the quorums of the deleted trial, whose epochs the new one uses again.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_deleted_sweep_leaves_no_records_and_its_id_starts_anew()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        await scenario.Server("lab", devices: 2);
        var records = Path.Combine(scenario.Results, ".divco", "records");
        for (var round = 0; round < 2; round++)
        {
            var sweep = await scenario.Submit(Specs.Tiny(steps: 4, workers: 2), "--id", "reused");
            Assert.Equal(0, (await sweep.WaitForSuccess()).Status.Trials[0].IncidentCount);
            Assert.Equal(["step-000004-e1"], CheckpointFiles.Names(scenario, "reused"));
            Assert.Equal(2, Directory.GetDirectories(records, "*reused*", SearchOption.AllDirectories).Length);
            (await scenario.Run("delete", "reused", "--yes")).MustSucceed();
            Assert.Empty(Directory.GetDirectories(records, "*reused*", SearchOption.AllDirectories));
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_damaged_record_is_named_and_can_be_rebuilt()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        var server = await scenario.Server("lab");
        var sweep = await scenario.Submit(Specs.Tiny(steps: 4, workers: 1), "--id", "s");
        await sweep.WaitForSuccess();
        await server.Stop();
        var records = Path.Combine(scenario.Results, ".divco", "records");
        foreach (
            var file in Directory
                .GetDirectories(Path.Combine(records, "journal"), "decisions*")
                .SelectMany(Directory.GetFiles)
        )
        {
            File.WriteAllText(file, "damaged");
        }

        await server.Start();
        var listed = await scenario.Run("list");
        listed.MustSucceed();
        Assert.Mentions(listed.Errors, "s is unreadable", records);
        Assert.Mentions((await scenario.Run("get", "s")).Errors, records);
        await server.Stop();
        Directory.Move(records, records + ".old");
        await server.Start();
        await sweep.WaitForSuccess();
        Assert.Equal(["step-000004-e1"], CheckpointFiles.Names(scenario, "s"));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Resuming_a_finished_trial_repairs_its_last_checkpoint()
    {
        await using var scenario = new Scenario();
        await scenario.Server("lab");
        var sweep = await scenario.Submit(Specs.Tiny(steps: 8, workers: 1), "--id", "s");
        var before = (await sweep.WaitForSuccess()).Status.Trials[0].Checkpoint;
        (await scenario.Run("resume", "s/0")).MustSucceed();
        Assert.Equal(1, (await sweep.WaitForSuccess()).Status.Trials[0].Runs);

        File.AppendAllText(Path.Combine(before.Path, "weights.safetensors"), "x");
        (await scenario.Run("resume", "s/0")).MustSucceed();
        var after = (await sweep.WaitForSuccess()).Status.Trials[0].Checkpoint;
        Assert.Equal(("step-000008-e2", before.WeightsSha256), (after.Name, after.WeightsSha256));
        CheckpointFiles.MustVerify(after.Path);
    }

    private static void AssertSameTrials(Sweep before, Sweep after) =>
        Assert.Equal(
            before.Status.Trials.Select(trial => (trial.Parameters, trial.State, trial.Checkpoint.Name, trial.Value)),
            after.Status.Trials.Select(trial => (trial.Parameters, trial.State, trial.Checkpoint.Name, trial.Value))
        );

    /// <summary>Returns the paths and contents of the manifests and histories of the sweep's trials.</summary>
    private static List<string> ListTrained(Scenario scenario) =>
        [
            .. Directory
                .GetFiles(
                    Path.Combine(scenario.Results, "_simulated", "s", "trials"),
                    "m*.json*",
                    SearchOption.AllDirectories
                )
                .Order(StringComparer.Ordinal)
                .Select(file => $"{file} {File.ReadAllText(file)}"),
        ];
}
