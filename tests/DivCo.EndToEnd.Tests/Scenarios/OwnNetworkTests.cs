using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using DivCo.Submit;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Users' own TorchSharp networks on servers.</summary>
public sealed class OwnNetworkTests
{
    private const string Pairs = """
        task: paired
        dataset: {name: image-folder, path: pairs, input_half: left}
        model: {generator: Skips, discriminator: Patches, image_size: 32}
        arguments: {dropout: 0.5}
        """;

    private const string Classes = """
        dataset: {name: modes}
        model: {generator: Painter, discriminator: Judge}
        """;

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(Pairs)]
    [InlineData(Classes)]
    public async Task A_program_submits_and_exports_them_and_a_kill_changes_no_bit(string trial)
    {
        await using var scenario = new Scenario();
        string[] options = ["--networks", CopyNetworks(scenario)];
        WritePairs(Path.Combine(scenario.Folder, "pairs", "train"));
        var north = await scenario.Server("north", options: options);
        using var cluster = new ClusterClient(north.Address);
        await cluster.SubmitFileAsync(
            "alone",
            scenario.Write("alone.yaml", Describe(trial, workers: "1")),
            cancellationToken: Cancel
        );
        var alone = await scenario.Sweep("alone").WaitForSuccess();

        var south = await scenario.Server(
            "south",
            kill: "device=south/cpu0,update=15,phase=after_first_chunk",
            options: options
        );
        await cluster.SubmitFileAsync(
            "killed",
            scenario.Write("killed.yaml", Describe(trial, workers: "[1, 2]")),
            cancellationToken: Cancel
        );
        Assert.Equal(Hashes.From(alone), Hashes.From(await scenario.Sweep("killed").WaitForSuccess()));
        Assert.NotEqual(0, await south.Process.WaitForExit());

        var export = await cluster.ExportAsync("killed", Path.Combine(scenario.Folder, "by-call"), Cancel);
        (await scenario.Run(["export", "killed", "--output-dir", "by-command"])).MustSucceed();
        Assert.All((string[])["generator.dat", "model.json"], name =>
            Assert.Equal(
                File.ReadAllBytes(Path.Combine(scenario.Folder, "by-command", name)),
                File.ReadAllBytes(Path.Combine(export.Path, name))
            )
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_program_sends_the_images_that_the_cluster_does_not_read_itself()
    {
        await using var scenario = new Scenario();
        var token = AccessToken.Create(new byte[32]);
        var tokens = scenario.Write("tokens", AccessToken.CreateLine("vera", AccessRole.Submitter, token));
        var server = await scenario.Server("only", options: ["--networks", CopyNetworks(scenario), "--tokens", tokens]);
        WritePairs(Path.Combine(scenario.Folder, "pairs", "train"));
        var file = scenario.Write("pairs.yaml", Describe(Pairs, workers: "1"));

        // A server only reads the folders of the user who runs it.
        using var owner = new ClusterClient(server.Address);
        using var guest = new ClusterClient(server.Address, new Credentials(Authority: null, token));
        var read = await owner.SubmitFileAsync("read", file, cancellationToken: Cancel);
        var sent = await guest.SubmitFileAsync("sent", file, cancellationToken: Cancel);
        Assert.Equal(Path.Combine(scenario.Folder, "pairs"), read.Spec.Trial.Dataset.Path);
        Assert.Contains("sha256", sent.Spec.Trial.Dataset.Path, StringComparison.Ordinal);
        Assert.Equal(
            (await scenario.Sweep("read").WaitForSuccess()).Status.Trials[0].Checkpoint.WeightsSha256,
            (await scenario.Sweep("sent").WaitForSuccess()).Status.Trials[0].Checkpoint.WeightsSha256
        );
    }

    [Fact]
    public async Task A_module_that_throws_fails_its_trial_with_its_stack_trace_and_the_server_goes_on()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", options: ["--networks", CopyNetworks(scenario)]);
        using var cluster = new ClusterClient(server.Address);
        var refusal = await Assert.ThrowsAnyAsync<RpcException>(() => Submit("ThrowsInForward"));
        Assert.Mentions(refusal.Status.Detail, "trial.model.generator: Faulty threw");

        var failing = await Submit("ThrowsInSecondStep");
        var failed = await scenario.Sweep(failing.Id).WaitForEnd(State.Failed);
        Assert.Mentions(failed.Status.Trials[0].ToString(), "too many steps", "Faulty.forward", "Faulty.cs:line");
        await scenario.Sweep((await Submit("Nothing")).Id).WaitForSuccess();

        Task<Sweep> Submit(string fault)
        {
            var trial = $"{Classes.Replace("Painter", "Faulty, channels: 1")}\narguments: {{fault: {fault}}}";
            return cluster.SubmitFileAsync(
                fault.ToLowerInvariant(),
                scenario.Write("faulty.yaml", Describe(trial, workers: "1")),
                cancellationToken: Cancel
            );
        }
    }

    private static string Describe(string trial, string workers) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              seed: 1
              resources: {workers: {{workers}}}
              trial:
                {{trial.ReplaceLineEndings("\n    ")}}
                batch_size: 4
                negatives: 2
                steps: 20
                shards: {data: 2}
                checkpoint: {every: 10}
            """;

    /// <summary>Returns a new folder with only the assembly and its symbols.</summary>
    private static string CopyNetworks(Scenario scenario)
    {
        var folder = Directory.CreateDirectory(Path.Combine(scenario.Folder, "networks")).FullName;
        foreach (var file in Directory.GetFiles(AppContext.BaseDirectory, "DivCo.TestNetworks.*"))
        {
            File.Copy(file, Path.Combine(folder, Path.GetFileName(file)));
        }

        return folder;
    }

    private static void WritePairs(string folder)
    {
        Directory.CreateDirectory(folder);
        foreach (var index in Enumerable.Range(1, 12))
        {
            var png = ImagePng.Draw(width: 64, height: 32, channels: 1, bits: 8, (_, x, y) =>
                ((x * index) + (y * 5)) % 256
            );
            File.WriteAllBytes(Path.Combine(folder, $"{index}.png"), png);
        }
    }
}
