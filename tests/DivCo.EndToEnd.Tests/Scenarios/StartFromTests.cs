using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using DivCo.Submit;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a sweep continues from trained weights, and that deleting trials harms no other training.</summary>
public sealed class StartFromTests
{
    private const string Search = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: search}
        spec:
          method: grid
          parameters:
            tau: {values: [0.1, 0.2, 0.3, 0.4]}
          trial:
            dataset: {name: modes}
            model: {width: 2, latent_dim: 4, feature_dim: 4}
            batch_size: 2
            negatives: 2
            steps: 2
            checkpoint: {every: 2}
        """;

    [Fact]
    [Trait("speed", "long")]
    public async Task A_user_adds_a_class_and_continues_with_one_hash_even_after_the_source_is_deleted()
    {
        await using var scenario = new Scenario();
        string[] run = ["run", "sweep.yaml", "--devices", "cpu:2", "--output", "json"];
        AddClass(scenario, "discs", "rings");
        scenario.Write("sweep.yaml", Photos("steps: 4"));
        (await scenario.Run([.. run, "--id", "parent"])).MustSucceed();

        AddClass(scenario, "moons");
        var refused = await scenario.Run([.. run, "--id", "parent"]);
        refused.MustEndWith(2);
        Assert.Mentions(refused.Errors, "parent", "images");
        scenario.Write("sweep.yaml", Photos("steps: 4, start_from: parent"));
        Assert.Mentions(
            (await scenario.Run("validate", "sweep.yaml", "--results", "results")).Errors,
            "trial.steps",
            "8"
        );
        scenario.Write("sweep.yaml", Photos("steps: 12, start_from: parent, optimizer: {lr: 0.001}"));
        var validated = await scenario.Run("validate", "sweep.yaml", "--results", "results");
        Assert.Mentions(validated.Output, "parent/0", "step 4", "discs, rings", "moons");
        var alone = await scenario.Run([.. run, "--id", "alone"]);
        Assert.Mentions(alone.Errors, "parent/0", "step 4", "discs, rings", "moons");

        scenario.Environment["DIVCO_SERVER_STOP_AFTER_STEP"] = "6";
        string[] child = [.. run, "--id", "child", "--set", "resources.workers=2"];
        await scenario.Run(child);
        scenario.Environment.Clear();
        (await scenario.Run("delete", "parent/0", "--yes")).MustSucceed();
        Assert.Empty(
            Directory.GetFiles(Path.Combine(scenario.Results, "parent"), "*.safetensors", SearchOption.AllDirectories)
        );
        Assert.Equal(Hashes.From(alone), Hashes.From(await scenario.Run(child)));
        Assert.Mentions((await scenario.Run([.. run, "--id", "late"])).Errors, "trial.start_from");
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "late")));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_winner_trains_on_with_its_values_and_its_split_through_every_client()
    {
        var cancel = TestContext.Current.CancellationToken;
        await using var scenario = new Scenario();
        var server = await scenario.Server("only");
        using var cluster = new ClusterClient(server.Address);
        AddClass(scenario, "discs", "rings");
        var search = Photos("steps: 2").Replace("  trial:", "  parameters: {tau: {values: [0.25, 0.5]}}\n  trial:");
        var refusal = await Assert.ThrowsAnyAsync<Grpc.Core.RpcException>(() => SubmitFile("small", search));
        Assert.Mentions(refusal.Status.Detail, "search", "dataset.validation: 0");

        await SubmitFile("search", search.Replace("path: images", "path: images, validation: 0, flip: true"));
        var status = (await scenario.Sweep("search").WaitForSuccess()).Status;
        var tau = status.Trials.Single(trial => trial.Id == status.Best).Parameters["tau"].NumberValue;
        (await scenario.Run("submit", status.Best, "--set", "steps=4", "--id", "command")).MustSucceed();
        var longer = Photos("steps: 4, start_from: search");
        var sent = await SubmitFile("file", longer);
        Assert.Mentions(sent.SubmitNotice, "dataset.flip=true", "dataset.validation=0", $"tau={tau}");
        var child = await scenario.Sweep("file").WaitForSuccess();
        Assert.Equal(
            (tau, true, false),
            (child.Spec.Trial.Tau, child.Spec.Trial.Dataset.Flip, child.Spec.Trial.Dataset.HoldOut)
        );
        Assert.Equal(Hashes.From(child), Hashes.From(await scenario.Sweep("command").WaitForSuccess()));

        (await scenario.Run("delete", "search", "--yes")).MustSucceed();
        Assert.Equal(child.Spec, (await SubmitFile("file", longer)).Spec);

        Task<Sweep> SubmitFile(string id, string text) =>
            cluster.SubmitFileAsync(id, scenario.Write($"{id}.yaml", text), cancellationToken: cancel);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_child_that_has_no_checkpoint_survives_its_source_and_a_kill()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("first");
        await (await scenario.Submit(Specs.Tiny(steps: 4, workers: 1), "--id", "parent")).WaitForSuccess();
        var whole = await (await scenario.Submit(Specs.Tiny(steps: 12, workers: 1), "--id", "whole")).WaitForSuccess();

        // The child waits, because it needs two devices.
        var child = await scenario.Submit(
            $"{Specs.Tiny(steps: 12, workers: 2)}\n    start_from: parent/0@4",
            "--id",
            "child"
        );
        Assert.NotEqual(0, (await scenario.Run("delete", "child/0", "--yes")).ExitCode);
        (await scenario.Run("delete", "parent", "--yes")).MustSucceed();
        await server.Kill();
        await scenario.Server("second", devices: 2);
        var continued = await child.WaitForSuccess();
        Assert.Equal(Hashes.From(whole), Hashes.From(continued));
        Assert.DoesNotContain("tensors", continued.Status.Trials[0].Warning, StringComparison.Ordinal);

        (await scenario.Run("delete", "child", "--yes")).MustSucceed();
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "child")));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Trials_that_were_deleted_without_a_server_stay_deleted_even_if_the_records_are_lost()
    {
        await using var scenario = new Scenario();
        string[] run = ["run", scenario.Write("sweep.yaml", Search), "--devices", "cpu:1", "--output", "json"];
        var ranked = Read(await scenario.Run([.. run, "--id", "s"])).Trials.OrderBy(trial => trial.Rank).ToList();
        (await scenario.Run("delete", "s", "--keep-top", "2")).MustEndWith(2);
        var pruned = await scenario.Run("delete", "s", "--keep-top", "2", "--yes", "--output", "json");
        Assert.True(pruned.Json.GetProperty("bytes").GetInt64() > 0);
        (await scenario.Run("delete", ranked[0].Id, "--yes")).MustSucceed();
        Assert.Mentions((await scenario.Run("generate", "s", "--count", "1")).Errors, ranked[1].Id);
        (await scenario.Run("generate", ranked[2].Id)).MustEndWith(3);

        AssertOneIsLeft(await scenario.Run("get", "s", "--output", "json"));
        AssertOneIsLeft(await scenario.Run([.. run, "--id", "s", "--resume"]));

        var again = Read(await scenario.Run(run)).Trials;
        Assert.All(again, trial => Assert.NotNull(trial.Checkpoint));

        void AssertOneIsLeft(CommandResult result)
        {
            var status = Read(result);
            Assert.Equal((ranked[1].Id, 4), (status.Best, status.Counts.Succeeded));
            Assert.Equal(ranked[1].Id, Assert.Single(status.Trials, trial => trial.Checkpoint is not null).Id);
            Assert.Single(Directory.GetFiles(status.Results, "weights.safetensors", SearchOption.AllDirectories));
        }
    }

    private static SweepStatus Read(CommandResult result)
    {
        result.MustSucceed();
        return ResultsJson.Read<Sweep>(result.Json.GetRawText()).Status;
    }

    private static string Photos(string settings) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: photos}
            spec:
              trial: {
                dataset: {name: image-folder, path: images}, model: {width: 2, image_size: 32, channels: 1},
                batch_size: 4, negatives: 2, shards: {data: 2}, {{settings}} }
            """;

    private static void AddClass(Scenario scenario, params string[] names)
    {
        foreach (var name in names)
        {
            for (var i = 0; i < 4; i++)
            {
                GreyPng.Write(Path.Combine(scenario.Folder, "images", name, $"{i}.png"), (byte)(name[0] + (30 * i)));
            }
        }
    }
}
