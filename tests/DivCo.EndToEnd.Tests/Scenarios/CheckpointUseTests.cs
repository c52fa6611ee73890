using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of commands that use a checkpoint. Users can give its folder, or the name of a trial in a cluster.</summary>
public sealed class CheckpointUseTests(SharedServers shared) : IClassFixture<SharedServers>
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Images_and_weights_come_out_of_a_folder_and_out_of_a_cluster_alike()
    {
        await using var scenario = await shared.Join();
        var sweep = await scenario.Submit(Specs.Tiny(steps: 4, workers: 1, every: 2));
        await sweep.WaitForSuccess();
        var folder = Directory
            .GetDirectories(Path.Combine(scenario.Results, sweep.Id, "trials", "0", "checkpoints"), "step-000002-*")
            .Single();

        var local = await scenario.Run(
            "generate",
            folder,
            "--condition",
            "ring",
            "--condition",
            "0",
            "--count",
            "3",
            "--output-dir",
            "local",
            "--output",
            "json"
        );
        local.MustSucceed();
        Assert.Equal((2, 6), (local.Json.GetProperty("step").GetInt32(), local.Json.GetProperty("images").GetInt32()));
        (
            await scenario.Run(
                "generate",
                $"{sweep.Id}/0@2",
                "--condition",
                "ring",
                "--condition",
                "0",
                "--count",
                "3",
                "--output-dir",
                "fetched"
            )
        ).MustSucceed();
        var names = Names(scenario, "local");
        Assert.Equal(
            [
                "0-disc-0000.png",
                "0-disc-0001.png",
                "0-disc-0002.png",
                "3-ring-0000.png",
                "3-ring-0001.png",
                "3-ring-0002.png",
                "grid.png",
                "latents.safetensors",
            ],
            names
        );
        Assert.Equal(names, Names(scenario, "fetched"));
        Assert.All(names, name => Assert.Equal(Bytes(scenario, "local", name), Bytes(scenario, "fetched", name)));
        (
            await scenario.Run("generate", folder, "--latent", "walk", "--count", "4", "--output-dir", "walk")
        ).MustSucceed();
        Assert.Equal((4 * 4) + 3, Names(scenario, "walk").Count());

        var judged = await scenario.Run(
            "evaluate",
            folder,
            "--samples",
            "200",
            "--metrics",
            "mode_coverage",
            "--metrics",
            "mode_hits",
            "--output",
            "json"
        );
        judged.MustSucceed();
        Assert.InRange(judged.Json.GetProperty("figures").GetProperty("mode_coverage").GetDouble(), 0, 1);
        var real = await scenario.Run(
            "evaluate",
            $"{sweep.Id}/0",
            "--real",
            "--samples",
            "400",
            "--metrics",
            "mode_coverage",
            "--output",
            "json"
        );
        real.MustSucceed();
        Assert.Equal(
            (JsonValueKind.Null, 1),
            (
                real.Json.GetProperty("step").ValueKind,
                real.Json.GetProperty("figures").GetProperty("mode_coverage").GetDouble()
            )
        );

        (await scenario.Run("export", $"{sweep.Id}/0", "--output-dir", "exported")).MustSucceed();
        Assert.Equal(
            ["README.md", "config.json", "generator.py", "generator.safetensors", "model.json"],
            Names(scenario, "exported")
        );

        // A copied checkpoint folder may have any name.
        Directory.Move(folder, Path.Combine(scenario.Folder, "best"));
        (
            await scenario.Run(
                "generate",
                "best",
                "--condition",
                "ring",
                "--condition",
                "0",
                "--count",
                "3",
                "--output-dir",
                "renamed"
            )
        ).MustSucceed();
        Assert.All(names, name => Assert.Equal(Bytes(scenario, "local", name), Bytes(scenario, "renamed", name)));
    }

    /// <summary>
    /// The trial keeps only its last checkpoint. It writes the next one during the download, and then deletes the one that is being downloaded.
    /// </summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_checkpoint_that_is_deleted_during_its_download_arrives_completely()
    {
        await using var scenario = await shared.Join();
        var sweep = await scenario.Submit(
            Specs
                .Tiny(steps: 2000, workers: 1, every: 5)
                .Replace("width: 4", "width: 16")
                .Replace("keep_last: 3", "keep_last: 1")
        );
        await sweep.WaitForCheckpoint(5);
        var cancel = TestContext.Current.CancellationToken;
        using var download = new TransferService.TransferServiceClient(scenario.Servers[0].Calls).Download(
            cancellationToken: cancel
        );
        await download.RequestStream.WriteAsync(new() { SweepId = sweep.Id, Folder = "trials/0/checkpoints" }, cancel);
        Dictionary<string, (FileChunk Header, List<byte> Bytes)> files = [];
        string? name = null;
        while (await download.ResponseStream.MoveNext(cancel))
        {
            name ??= Path.GetFileName(Path.GetDirectoryName(download.ResponseStream.Current.File))!;
            if (!download.ResponseStream.Current.File.Contains(name, StringComparison.Ordinal))
            {
                break;
            }

            await Deadline.Until("the trial to drop what is being sent", () =>
                !CheckpointFiles.Names(scenario, sweep.Id).Contains(name)
            );
            var header = download.ResponseStream.Current;
            var bytes = new List<byte>();
            files[Path.GetFileName(header.File)] = (header, bytes);
            await download.RequestStream.WriteAsync(new() { Offset = 0 }, cancel);
            while (bytes.Count < (int)header.Size && await download.ResponseStream.MoveNext(cancel))
            {
                bytes.AddRange(download.ResponseStream.Current.Data.Span);
            }

            await download.RequestStream.WriteAsync(new() { Offset = header.Size }, cancel);
        }

        await sweep.Stop();

        // A checkpoint gets samples.json after its weights, so the download may begin without that file.
        Assert.Equal(
            ["manifest.json", "optimizer.safetensors", "trial.json", "weights.safetensors"],
            files.Keys.Except(["samples.json"]).Order(StringComparer.Ordinal)
        );
        Assert.All(files.Values, file =>
            Assert.Equal(file.Header.Sha256, Convert.ToHexStringLower(SHA256.HashData(file.Bytes.ToArray())))
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Unusable_checkpoints_are_refused_in_one_line()
    {
        await using var scenario = await shared.Join();
        var sweep = await scenario.Submit(Specs.Tiny(steps: 2, workers: 1, every: 2));
        await sweep.WaitForSuccess();
        var folder = Directory
            .GetDirectories(Path.Combine(scenario.Results, sweep.Id, "trials", "0", "checkpoints"))
            .Single();
        await Refused(scenario, "is neither a folder nor a trial", 3, "generate", "no/where");
        await Refused(scenario, "hasn't trained step 7; name one from 0 to 2", 3, "generate", $"{sweep.Id}/0@7");
        await Refused(
            scenario,
            "--condition hat: there is no such condition; use all, a number from 0 to 3, disc, square, diamond, ring",
            2,
            "generate",
            folder,
            "--condition",
            "hat"
        );
        await Refused(
            scenario,
            "--count 0: must be a whole number from 1 to 1000000\n--latent sideways: must be random or walk\nsee 'divco generate --help'",
            2,
            "generate",
            folder,
            "--count",
            "0",
            "--latent",
            "sideways"
        );
        await Refused(
            scenario,
            "is not empty; choose another with --output-dir",
            1,
            "export",
            folder,
            "--output-dir",
            scenario.Results
        );
        await Refused(scenario, "--features vgg: must be auto", 2, "evaluate", folder, "--features", "vgg");
        await Refused(
            scenario,
            "metrics contains \"beauty\"; allowed: frechet_distance",
            1,
            "evaluate",
            folder,
            "--metrics",
            "beauty"
        );
        await Refused(
            scenario,
            "nowhere.safetensors",
            3,
            "evaluate",
            folder,
            "--features",
            "nowhere.safetensors",
            "--samples",
            "100"
        );
        await Refused(scenario, "is not a checkpoint", 1, "export", scenario.Results);

        // If trial.json was changed, it no longer matches the weights.
        var trial = Path.Combine(folder, "trial.json");
        File.WriteAllText(
            trial,
            File.ReadAllText(trial).Replace("\"width\": 4", "\"width\": 8", StringComparison.Ordinal)
        );
        await Refused(scenario, "is of another trial", 1, "generate", folder);
        File.Delete(trial);
        await Refused(scenario, "has no trial.json", 1, "export", folder);
    }

    private static async Task Refused(Scenario scenario, string reason, int code, params string[] arguments)
    {
        var result = await scenario.Run(arguments);
        Assert.Equal(code, result.ExitCode);
        // Skip the progress that an evaluation reports before it finds the error.
        var errors = result
            .Errors.Split('\n', StringSplitOptions.RemoveEmptyEntries)
            .SkipWhile(line =>
                line.StartsWith("reading ", StringComparison.Ordinal)
                || line.StartsWith("using ", StringComparison.Ordinal)
            )
            .ToArray();
        Assert.All(reason.Split('\n').Zip(errors), line =>
            Assert.Contains(line.First, line.Second, StringComparison.Ordinal)
        );
        Assert.Equal(reason.Split('\n').Length, errors.Length);
    }

    private static IEnumerable<string> Names(Scenario scenario, string folder) =>
        Directory
            .GetFiles(Path.Combine(scenario.Folder, folder))
            .Select(path => Path.GetFileName(path))
            .Order(StringComparer.Ordinal);

    private static byte[] Bytes(Scenario scenario, string folder, string name) =>
        File.ReadAllBytes(Path.Combine(scenario.Folder, folder, name));
}
