using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a sweep knows its images by their content: it continues after they have moved, and refuses other images.</summary>
public sealed class MovedProjectTests
{
    private const string Spec = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: pairs}
        spec:
          method: random
          parameters:
            lambda_l1: {distribution: uniform, min: 1, max: 10}
          limits: {max_trials: 1}
          trial:
            task: paired
            dataset: {name: image-folder, path: images, input_half: left, validation: 0}
            model: {width: 2, image_size: 32, channels: 1}
            batch_size: 2
            negatives: 2
            steps: 6
            checkpoint: {every: 6}
        """;

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_continues_a_moved_project_and_refuses_other_images()
    {
        await using var scenario = await MoveHalfTrainedProject();
        await scenario.Server("after");
        var sweep = scenario.Sweep("mine");
        await sweep.Resume();
        var trial = (await sweep.WaitForSuccess()).Status.Trials[0];
        Assert.StartsWith(scenario.Results, trial.Checkpoint.Path, StringComparison.Ordinal);
        (await scenario.Run("generate", "mine/0", "--count", "1")).MustSucceed();

        // If only the images move, the sweep file says where they are.
        Directory.Move(Path.Combine(scenario.Folder, "images"), Path.Combine(scenario.Folder, "photos"));
        scenario.Write("sweep.yaml", Spec.Replace("path: images", "path: photos"));
        string[] evaluate = ["evaluate", "mine/0", "--metrics", "l1_error", "--samples", "100"];
        (await scenario.Run([.. evaluate, "--dataset", "photos"])).MustSucceed();
        (await scenario.Run("extend", "mine", "sweep.yaml", "--trials", "1")).MustSucceed();
        Assert.Equal(2, (await sweep.WaitForSuccess()).Status.Counts.Succeeded);

        GreyPng.Write(Path.Combine(scenario.Folder, "photos", "train", "0.png"), shade: 255, width: 64);
        var refused = await scenario.Run("extend", "mine", "--trials", "1");
        Assert.NotEqual(0, refused.ExitCode);
        Assert.Contains("dataset.path", refused.Errors, StringComparison.Ordinal);
        Assert.Equal(2, (await sweep.TryGet())!.Status.Counts.Total);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_run_continues_a_moved_project_with_its_id_or_without_one()
    {
        await using var scenario = await MoveHalfTrainedProject();
        string[] run = ["run", "sweep.yaml", "--devices", "cpu:1", "--output", "json"];
        var fresh = Hashes.From(await scenario.Run([.. run, "--results", "elsewhere"]));

        var unnamed = await scenario.Run(run);
        Assert.Equal(fresh, Hashes.From(unnamed));
        Assert.Equal("mine", unnamed.Json.GetProperty("id").GetString());
        Assert.Equal(fresh, Hashes.From(await scenario.Run([.. run, "--id", "mine", "--resume"])));
        Assert.Equal(["step-000006-e2"], CheckpointFiles.Names(scenario, "mine")); // a new trial would have epoch 1
    }

    [Fact]
    public async Task A_folder_next_to_the_sweep_file_wins_over_one_in_DIVCO_DATA_with_a_warning()
    {
        await using var scenario = new Scenario();
        var other = Directory.CreateDirectory(Path.Combine(scenario.Data, "images")).FullName;
        scenario.Environment["DIVCO_DATA"] = scenario.Data;
        for (var i = 0; i < 4; i++)
        {
            GreyPng.Write(Path.Combine(scenario.Folder, "images", "train", $"{i}.png"), (byte)i, width: 64);
        }

        var validated = await scenario.Run("validate", scenario.Write("sweep.yaml", Spec));
        validated.MustSucceed();
        Assert.Contains(other, validated.Errors, StringComparison.Ordinal);
    }

    /// <summary>Trains half of the trial. Then moves the images, the sweep file and the results to another scenario, which it returns.</summary>
    private static async Task<Scenario> MoveHalfTrainedProject()
    {
        await using var before = new Scenario { ServersFindRecords = true };
        for (var i = 0; i < 8; i++)
        {
            GreyPng.Write(
                Path.Combine(before.Folder, "images", i < 4 ? "train" : "val", $"{i}.png"),
                (byte)(30 * i),
                width: 64
            );
        }

        var server = await before.Server("before", options: ["--stop-after-step", "3"]);
        (await before.Run("submit", before.Write("sweep.yaml", Spec), "--id", "mine")).MustSucceed();
        await before.Sweep("mine").WaitForEnd(State.Stopped);
        await server.Stop();

        var after = new Scenario { ServersFindRecords = true };
        foreach (var name in new[] { "images", "results", "sweep.yaml" })
        {
            Directory.Move(Path.Combine(before.Folder, name), Path.Combine(after.Folder, name));
        }

        return after;
    }
}
