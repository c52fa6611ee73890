using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a repeated trial reuses the earlier results instead of being trained again, as long as its images haven't changed.</summary>
public sealed class ResultReuseTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_that_is_submitted_again_has_the_same_table_and_trains_only_what_is_new()
    {
        await using var scenario = new Scenario { TakesEarlierResults = true };
        var images = Path.Combine(scenario.Folder, "images");
        for (var i = 0; i < 8; i++)
        {
            GreyPng.Write(Path.Combine(images, i < 4 ? "a" : "b", $"{i}.png"), (byte)(30 * i));
        }

        await scenario.Server("only", devices: 1);
        var first = await (await scenario.Submit(Spec(images, steps: 10), "--id", "first")).WaitForSuccess();
        Assert.All(first.Status.Trials, trial => Assert.NotNull(trial.StartedAt));

        // The second sweep trains nothing. It has its own copy of the results, so the first sweep can be deleted.
        var second = await (await scenario.Submit(Spec(images, steps: 10), "--id", "second")).WaitForSuccess();
        Assert.Equal(Table(first), Table(second));
        Assert.All(second.Status.Trials, trial => Assert.Null(trial.StartedAt));
        var why = await scenario.Run("why", "second/1");
        Assert.Contains("10 steps of first/1", why.Output, StringComparison.Ordinal);
        Assert.Equal(History(scenario, "first"), History(scenario, "second"));
        (await scenario.Run("delete", "first", "--yes")).MustSucceed();
        foreach (var name in CheckpointFiles.Names(scenario, "second"))
        {
            CheckpointFiles.MustVerify(Path.Combine(scenario.Results, "second", "trials", "0", "checkpoints", name));
        }

        // A longer trial continues from the last step of the shorter one, even though the longer one itself writes
        // no checkpoint at that step. Its weights must equal those of a trial that was trained from the start.
        var longer = await (await scenario.Submit(Spec(images, steps: 14), "--id", "longer")).WaitForSuccess();
        var fresh = await (await scenario.Submit(Spec(images, steps: 14), "--id", "fresh", "--fresh")).WaitForSuccess();
        Assert.Equal(Table(fresh), Table(longer));
        why = await scenario.Run("why", "longer/0");
        Assert.Contains("10 steps of second/0", why.Output, StringComparison.Ordinal);
        Assert.All(fresh.Status.Trials, trial => Assert.NotNull(trial.StartedAt));
        Assert.All(fresh.Status.Trials, trial => Assert.Empty(trial.Remark));

        // If one image differs, the trial is trained again.
        GreyPng.Write(Path.Combine(images, "b", "7.png"), 255);
        var changed = await (await scenario.Submit(Spec(images, steps: 10), "--id", "changed")).WaitForSuccess();
        Assert.All(changed.Status.Trials, trial => Assert.NotNull(trial.StartedAt));
        Assert.All(changed.Status.Trials, trial => Assert.NotEmpty(trial.Remark));
        Assert.Empty(Table(changed).Intersect(Table(second)));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task With_evaluation_and_other_checkpoints_the_kept_ones_are_reused_and_evaluated()
    {
        await using var scenario = new Scenario { TakesEarlierResults = true };
        await scenario.Server("only", devices: 1);
        var plain = Specs.Tiny(steps: 12, workers: 1, every: 4);
        var evaluated =
            Specs.Tiny(steps: 12, workers: 1, every: 8).Replace("report_every: 2", "report_every: 4")
            + "\n    evaluation: {samples: 100}";
        await (await scenario.Submit(plain, "--id", "plain")).WaitForSuccess();
        Directory.Delete(Path.Combine(scenario.Results, "plain", "trials", "0", "samples"), recursive: true);

        var reused = await scenario.Submit(evaluated, "--id", "reused");
        var trial = (await reused.WaitForSuccess()).Status.Trials[0];
        Assert.Equal(("plain/0", 12, 12), (trial.Reused.TrialId, trial.Reused.Steps, trial.Step));
        Assert.True(File.Exists(trial.Sample));

        var fresh = await scenario.Submit(evaluated, "--id", "fresh", "--fresh");
        await fresh.WaitForSuccess();
        Assert.Equal(await ListResults(fresh), await ListResults(reused));

        // A stopping rule needs the metrics of step 2, which no trial has saved.
        var judged = evaluated
            .Replace("every: 8", "every: 2")
            .Replace("  limits:", "  early_terminate: {type: median}\n  limits:");
        trial = (await (await scenario.Submit(judged, "--id", "judged")).WaitForSuccess()).Status.Trials[0];
        Assert.Equal((true, true), (trial.Reused is null, trial.Remark.Length > 0));

        static async Task<List<string>> ListResults(SweepDriver sweep) =>
            [
                .. from checkpoint in await sweep.ListCheckpoints()
                from metric in checkpoint.Metrics.OrderBy(metric => metric.Key, StringComparer.Ordinal)
                where metric.Key != "samples_per_s"
                select $"{checkpoint.Step} {checkpoint.StateSha256} {metric.Key} {metric.Value:R}",
            ];
    }

    /// <summary>Returns the displayed values and the hashes of each trial.</summary>
    private static List<string> Table(Sweep sweep) =>
        sweep
            .Status.Trials.Select(trial =>
                $"{trial.Id.Split('/')[1]} {trial.Parameters} {trial.State} {trial.Step} {trial.Rank} {trial.Value:R} {trial.Checkpoint.WeightsSha256} {trial.Checkpoint.StateSha256}"
            )
            .ToList();

    /// <summary>Returns the reports of the first trial without their quorum epochs and times.</summary>
    private static List<string> History(Scenario scenario, string sweep) =>
        File.ReadLines(Path.Combine(scenario.Results, sweep, "trials", "0", "metrics.jsonl"))
            .Select(line => line[line.IndexOf("\"metrics\"", StringComparison.Ordinal)..])
            .ToList();

    private static string Spec(string images, int steps) =>
        Specs
            .Tiny(steps, workers: 1)
            .Replace("{name: modes}", $"{{name: image-folder, path: {images} }}")
            .Replace("random", "grid")
            .Replace("{distribution: log_uniform, min: 0.1, max: 10}", "{values: [0.5, 1]}")
            .Replace("max_trials: 1", "max_trials: 2");
}
