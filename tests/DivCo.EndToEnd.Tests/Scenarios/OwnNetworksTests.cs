using System.Reflection;
using System.Security.Cryptography;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A user's own networks, exported from PyTorch and trained on a cluster.</summary>
public sealed class OwnNetworksTests
{
    private static readonly string _networks = Path.Combine(
        typeof(OwnNetworksTests)
            .Assembly.GetCustomAttributes<AssemblyMetadataAttribute>()
            .Single(one => one.Key == "RepositoryFolder")
            .Value!,
        "tests",
        "DivCo.Training.Tests",
        "Tasks",
        "Exported",
        "Networks"
    );

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    [Trait("speed", "long")]
    public async Task They_are_sent_to_the_servers_survive_a_kill_with_the_same_hash_and_are_exported_as_state_dicts()
    {
        await using var scenario = new Scenario();
        var north = await scenario.Server("north");
        var south = await scenario.Server("south");
        var alone = await scenario.Submit(Spec("generator.pt2", workers: 1), "--id", "alone");
        var undisturbed = Hashes.From(await alone.WaitForSuccess());

        var sweep = await scenario.Submit(Spec("generator.pt2", workers: 2), "--id", "killed");
        await sweep.WaitForCheckpoint(step: 4);
        await south.Kill();
        await south.Start();
        var ended = await sweep.WaitForSuccess();
        Assert.Equal(undisturbed, Hashes.From(ended));

        (
            await scenario.Run("export", ended.Status.Trials.Single().Checkpoint.Path, "--output-dir", "trained")
        ).MustSucceed();
        var weights = await File.ReadAllTextAsync(
            Path.Combine(scenario.Folder, "trained", "discriminator.safetensors"),
            TestContext.Current.CancellationToken
        );
        Assert.Contains("\"trunk.0.parametrizations.weight.original\"", weights);
        await north.Stop();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_damaged_stored_network_never_trains_and_the_next_submission_repairs_it()
    {
        await using var scenario = new Scenario();
        await scenario.Server("gateway", devices: 0);
        var spec = Spec("generator.pt2", workers: 1).Replace("steps: 16", "steps: 4");
        var sweep = await scenario.Submit(spec, "--id", "damaged");
        var network = await File.ReadAllBytesAsync(Path.Combine(_networks, "generator.pt2"), Cancel);
        var stored = Path.Combine(
            scenario.Results,
            ".uploads",
            $"{Convert.ToHexStringLower(SHA256.HashData(network))}.pt2"
        );
        await File.WriteAllBytesAsync(stored, [.. network[..8192], .. new byte[4096], .. network[12288..]], Cancel);

        await scenario.Server("north");
        var failed = Assert.Single((await sweep.WaitForEnd(State.Failed)).Status.Trials);
        Assert.Mentions(failed.Reason, stored, "damaged", "submit", "divco resume");
        Assert.Null(failed.Checkpoint);
        var download = await scenario.Run("download", "damaged", "--to", "copy");
        download.MustEndWith(1);
        Assert.Mentions(download.Errors, Path.GetFileName(stored), "damaged");

        await scenario.Submit(spec, "--id", "damaged");
        await sweep.Resume();
        var repaired = Hashes.From(await sweep.WaitForSuccess());
        Assert.Equal(network, await File.ReadAllBytesAsync(stored, Cancel));
        Assert.Equal(repaired, Hashes.From(await (await scenario.Submit(spec)).WaitForSuccess()));
        (await scenario.Run("export", "damaged", "--output-dir", "trained")).MustSucceed();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_ranks_by_an_own_metric()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north", devices: 2);
        var spec = $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own-metric}
            spec:
              method: grid
              metric: {name: psnr, goal: maximize}
              parameters:
                lambda_l1: {values: [0, 100]}
              trial:
                task: paired
                dataset: {name: fills}
                model: {width: 4}
                steps: 4
                metrics:
                  psnr: {file: {{Path.Combine(_networks, "metric-psnr.pt2")}} }
            """;
        var unfit = await scenario.Run("submit", scenario.Write("unfit.yaml", spec.Replace("metric-psnr", "encoder")));
        unfit.MustEndWith(2);
        Assert.Mentions(unfit.Errors, "trial.metrics.psnr.file", "save_metric");

        var status = (await (await scenario.Submit(spec)).WaitForSuccess()).Status;
        var values = status.Trials.Select(trial => trial.Checkpoint.Metrics["psnr"]).ToList();
        var best = status.Trials.Single(trial => trial.Id == status.Best).Checkpoint;
        Assert.Equal(2, values.Distinct().Count());
        Assert.Equal(values.Max(), best.Metrics["psnr"]);
        (await scenario.Run("export", best.Path, "--output-dir", "trained")).MustSucceed();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Trials_evaluate_with_them_as_divco_evaluate_does()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north", devices: 2);
        var encoder = Path.Combine(_networks, "encoder.pt2");
        var spec = $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: evaluated}
            spec:
              resources: {workers: 2}
              trial:
                dataset: {name: modes}
                model: {width: 4, image_size: 32}
                batch_size: 8
                shards: {data: 2}
                steps: 4
                evaluation: {samples: 200, features: {{encoder}}, perceptual: {{encoder}}}
            """;
        var unfit = await scenario.Run(
            "submit",
            scenario.Write("unfit.yaml", spec.Replace("image_size: 32", "image_size: 64"))
        );
        Assert.Equal(2, unfit.ExitCode);
        Assert.Contains("trial.evaluation.features", unfit.Errors);
        Assert.Contains("trial.evaluation.perceptual", unfit.Errors);

        var sweep = await scenario.Submit(spec);
        var checkpoint = (await sweep.WaitForSuccess()).Status.Trials.Single().Checkpoint;
        var evaluated = await scenario.Run(
            "evaluate",
            checkpoint.Path,
            "--samples",
            "200",
            "--features",
            encoder,
            "--perceptual",
            encoder,
            "--output",
            "json"
        );
        evaluated.MustSucceed();
        Assert.All((string[])["frechet_distance", "perceptual_diversity"], metric =>
            Assert.Equal(
                evaluated.Json.GetProperty("figures").GetProperty(metric).GetDouble(),
                checkpoint.Metrics[metric]
            )
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_network_that_cannot_be_trained_is_refused_and_the_server_keeps_running()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        foreach (
            var (file, reason) in ((string, string)[])
                [
                    (
                        "state-dict.pt2",
                        "trial.model.generator: state-dict.pt2 cannot be used: it was written by torch.save"
                    ),
                    ("four-rows.pt2", "it was exported for exactly 4 rows"),
                    ("absent.pt2", "trial.model.generator: there is no file"),
                ]
        )
        {
            var refused = await scenario.Run("submit", scenario.Write("bad.yaml", Spec(file, workers: 1)));
            Assert.Equal(2, refused.ExitCode);
            Assert.Contains(reason, refused.Errors);
        }

        var other = await scenario.Run(
            "submit",
            scenario.Write("other.yaml", Spec("generator.pt2", workers: 1).Replace("latent_dim: 10", "latent_dim: 100"))
        );
        Assert.Equal(2, other.ExitCode);
        Assert.Mentions(other.Errors, "trial.model.generator:", "[rows, 10]", "[rows, 100]");

        (await scenario.Run("list")).MustSucceed();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Add_and_extend_check_the_data_and_the_networks_as_submit_does()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_DATA"] = Path.Combine(scenario.Folder, "nowhere");
        await scenario.Server("north", devices: 0);
        await scenario.Submit(Searching("modes"), "--id", "own");

        var network = await scenario.Run("add", "own", "model.latent_dim=100");
        network.MustEndWith(2);
        Assert.Contains("trial.model.generator", network.Errors);
        string[][] changes =
        [
            ["add", "own", "dataset.name=fashion-mnist"],
            ["extend", "own", scenario.Write("more.yaml", Searching("modes, fashion-mnist"))],
        ];
        foreach (var change in changes)
        {
            var data = await scenario.Run(change);
            data.MustEndWith(1);
            Assert.Contains("DIVCO_DATA", data.Errors);
        }

        static string Searching(string datasets) =>
            Spec("generator.pt2", workers: 1)
                .Replace("dataset: {name: modes}", "")
                .Replace(", latent_dim: 10", "")
                .Replace(
                    "  trial:",
                    $"  parameters: {{dataset.name: {{values: [{datasets}]}}, model.latent_dim: {{values: [10]}} }}\n  trial:"
                );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Validate_and_run_compare_them_with_the_trial_before_a_server_starts()
    {
        await using var scenario = new Scenario();
        var spec = Spec("generator.pt2", workers: 1);
        var other = await scenario.Run(
            "run",
            scenario.Write("other.yaml", spec.Replace("latent_dim: 10", "latent_dim: 100"))
        );
        Assert.Equal(2, other.ExitCode);
        Assert.Mentions(
            other.Errors,
            "trial.model.generator: generator.pt2",
            "[rows, 10]",
            "[rows, 100]",
            "[rows, 4]",
            "model.latent_dim: 10"
        );
        Assert.DoesNotContain("starting", other.Errors);

        spec = spec.Replace("/discriminator.pt2", "/published-maps-discriminator.pt2");
        spec = spec.Replace("  trial:", "  parameters: {adversarial: {values: [bce, hinge]}}\n  trial:");
        var probabilities = await scenario.Run("validate", scenario.Write("sigmoid.yaml", spec));
        probabilities.MustEndWith(2);
        Assert.Mentions(probabilities.Errors, "published-maps-discriminator.pt2", "adversarial: hinge", "sigmoid");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Validate_run_and_submit_name_the_weights_that_never_get_a_gradient()
    {
        await using var scenario = new Scenario();
        var spec = Spec("written-idle.pt2", workers: 1).Replace("/discriminator.pt2", "/written-sigmoid.pt2");
        var file = scenario.Write("sweep.yaml", spec.Replace("steps: 16", "steps: 1"));
        AssertNamed(await scenario.Run("validate", file));
        AssertNamed(await scenario.Run("run", file, "--devices", "cpu:1", "--results", "alone"));
        await scenario.Server("north");
        AssertNamed(await scenario.Run("submit", file));

        static void AssertNamed(CommandResult result)
        {
            result.MustSucceed();
            Assert.Mentions(result.Errors, "warning", "trial.model.generator", "written-idle.pt2", "codes.weight");
            Assert.Mentions(
                result.Errors,
                "warning",
                "trial.model.discriminator",
                "written-sigmoid.pt2",
                "head.weight"
            );
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Searched_networks_keep_their_names_and_a_renamed_file_is_not_trained_again()
    {
        await using var scenario = new Scenario { TakesEarlierResults = true };
        await scenario.Server("north");
        var renamed = Path.Combine(scenario.Folder, "renamed.pt2");
        File.Copy(Path.Combine(_networks, "generator.pt2"), renamed);
        var spec = Spec("generator.pt2", workers: 1)
            .Replace($"generator: {_networks}/generator.pt2, ", "")
            .Replace("steps: 16", "steps: 2")
            .Replace(
                "  trial:",
                $"  method: grid\n  limits: {{max_concurrent: 1}}\n  parameters: {{model.generator: {{values: [{_networks}/generator.pt2, {_networks}/dropout.pt2]}} }}\n  trial:"
            );
        var ended = await (await scenario.Submit(spec, "--id", "names")).WaitForSuccess();
        Assert.StartsWith("dropout.pt2@sha256:", ended.Status.Trials[1].Parameters["model.generator"].StringValue);
        var table = await scenario.Run("get", "names");
        Assert.Contains("model.generator=dropout.pt2", table.Output);
        Assert.DoesNotContain("@sha256", table.Output);
        (
            await scenario.Run("generate", ended.Status.Trials[1].Checkpoint.Path, "--output-dir", "images")
        ).MustSucceed();

        var again = await scenario.Submit(spec.Replace($"{_networks}/generator.pt2", renamed), "--id", "again");
        Assert.All((await again.WaitForSuccess()).Status.Trials, trial => Assert.NotNull(trial.Reused));
    }

    private static string Spec(string generator, int workers) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              resources: {workers: {{workers}}}
              trial:
                dataset: {name: modes}
                model: {generator: {{_networks}}/{{generator}}, discriminator: {{_networks}}/discriminator.pt2, latent_dim: 10}
                batch_size: 8
                negatives: 2
                shards: {data: 2}
                steps: 16
                checkpoint: {every: 4}
                report_every: 2
            """;
}
