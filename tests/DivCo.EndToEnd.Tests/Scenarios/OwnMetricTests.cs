using System.Security.Cryptography;
using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Built-in tasks with metrics and networks for features that run in a child Python.</summary>
[Trait("speed", "long")]
public sealed class OwnMetricTests
{
    private const string Code = """
        from torch import nn

        class Error(nn.Module):
            def forward(self, generated, real):
                print("measuring a row")
                return (generated - real).abs().flatten(1).mean(1)

        class Map(nn.Module):
            def forward(self, generated):
                return generated

        class Thumbnail(nn.AdaptiveAvgPool2d):
            def __init__(self):
                super().__init__(4)
        """;

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_run_ranks_by_an_own_metric_and_evaluates_as_divco_evaluate_does()
    {
        await using var scenario = CreateScenario();
        var spec = CreateSweep(
            "metrics: {error: mine.py:Error}, evaluation: {samples: 200, features: mine.py:Thumbnail}",
            "goal: {error: maximize}, parameters: {seed: {values: [1, 2]}}, method: grid,"
        );
        var unfit = await scenario.Run("validate", scenario.Write("unfit.yaml", spec.Replace(":Error", ":Map")));
        unfit.MustEndWith(2);
        Assert.Mentions(unfit.Errors, "trial.metrics.error", "mine.py:Map", "one number");

        var run = await scenario.Run("run", scenario.Write("sweep.yaml", spec), "--devices", "cpu:1", "-o", "json");
        run.MustSucceed();
        Assert.Contains("trial 0: measuring a row", run.Errors, StringComparison.Ordinal);
        var status = run.Json.GetProperty("status");
        var trials = status.GetProperty("trials").EnumerateArray().ToList();
        var best = trials.MaxBy(trial => trial.GetProperty("value").GetDouble());
        Assert.NotEqual(Read(trials[0], "error"), Read(trials[1], "error"));
        Assert.Equal(best.GetProperty("id").GetString(), status.GetProperty("best").GetString());

        var checkpoint = best.GetProperty("checkpoint").GetProperty("path").GetString()!;
        string[] options = ["--samples", "200", "--features", "mine.py:Thumbnail", "-o", "json"];
        var evaluated = await scenario.Run(["evaluate", checkpoint, .. options]);
        evaluated.MustSucceed();
        var frechet = evaluated.Json.GetProperty("figures").GetProperty("frechet_distance").GetDouble();
        Assert.Equal(Read(best, "frechet_distance"), frechet);

        static double Read(System.Text.Json.JsonElement trial, string metric) =>
            trial.GetProperty("checkpoint").GetProperty("metrics").GetProperty(metric).GetDouble();
    }

    [Fact]
    public async Task Only_the_users_code_needs_the_permission_and_a_submission_repairs_damaged_weights()
    {
        await using var scenario = CreateScenario();
        TestPython.Run(
            scenario.Folder,
            $"""
            import sys
            sys.path.insert(0, "{Installation.PythonPath}")
            from divco import features
            features.save(features.Classifier(), "net.safetensors")
            """
        );
        await scenario.Server("gateway", devices: 0);
        var own = CreateSweep("metrics: {error: mine.py:Error}");
        var refused = await scenario.Run("submit", scenario.Write("own.yaml", own));
        refused.MustEndWith(2);
        Assert.Mentions(refused.Errors, "trial.metrics.error", "mine.py:Error", "--allow-code");

        var spec = CreateSweep(
            "metrics: {psnr: divco.metrics:PSNR}, evaluation: {samples: 200, features: net.safetensors}"
        );
        var sweep = await scenario.Submit(spec, "--id", "named");
        var weights = await File.ReadAllBytesAsync(Path.Combine(scenario.Folder, "net.safetensors"), Cancel);
        var name = $"{Convert.ToHexStringLower(SHA256.HashData(weights))}.safetensors";
        var stored = Path.Combine(scenario.Results, ".uploads", name);
        await File.WriteAllBytesAsync(stored, [.. weights[..8192], .. new byte[4096], .. weights[12288..]], Cancel);

        await scenario.Server("north");
        var failed = Assert.Single((await sweep.WaitForEnd(State.Failed)).Status.Trials);
        Assert.Mentions(failed.Reason, stored, "damaged", "submit", "divco resume");

        await scenario.Submit(spec, "--id", "named");
        await sweep.Resume();
        var metrics = (await sweep.WaitForSuccess()).Status.Trials.Single().Checkpoint.Metrics;
        Assert.InRange(metrics["psnr"], 1, 30);
        Assert.True(metrics["frechet_distance"] > 0);
    }

    [Fact]
    public async Task A_server_without_Python_says_so_before_the_first_step()
    {
        await using var scenario = CreateScenario();
        await scenario.Server("north", options: ["--python", "no-such-python"]);
        var sweep = await scenario.Submit(CreateSweep("metrics: {psnr: divco.metrics:PSNR}"), "--id", "s");
        var failed = Assert.Single((await sweep.WaitForEnd(State.Failed)).Status.Trials);
        Assert.Mentions(failed.Reason, "no server", "north", "trial.metrics.psnr", "no-such-python");
        Assert.Equal(0, failed.Step);
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "s/trials/0/checkpoints")));
        Assert.DoesNotContain(scenario.ErrorLines("north"), line =>
            line.Contains("was lost", StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task Extend_checks_the_code_and_the_data_as_submit_does()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["DIVCO_DATA"] = Path.Combine(scenario.Folder, "nowhere");
        await scenario.Server("north", devices: 0);
        await scenario.Submit(Search("modes"), "--id", "own");

        var withCode = Search("modes").Replace("\"divco.metrics:PSNR\"", "\"divco.metrics:PSNR\", \"mine.py:Error\"");
        var code = await scenario.Run("extend", "own", scenario.Write("code.yaml", withCode));
        code.MustEndWith(2);
        Assert.Mentions(code.Errors, "metrics.error", "mine.py:Error", "--allow-code");
        var data = await scenario.Run("extend", "own", scenario.Write("more.yaml", Search("modes, fashion-mnist")));
        data.MustEndWith(1);
        Assert.Mentions(data.Errors, "DIVCO_DATA");

        static string Search(string datasets) =>
            CreateSweep(
                    "seed: 1",
                    $$"""parameters: {dataset.name: {values: [{{datasets}}]}, metrics.error: {values: ["divco.metrics:PSNR"]} },"""
                )
                .Replace("dataset: {name: modes}, ", "");
    }

    [Fact]
    public async Task A_built_in_task_without_them_needs_no_Python()
    {
        await using var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = "/nowhere/python" } };
        var file = scenario.Write("sweep.yaml", CreateSweep("evaluation: {samples: 200}"));
        (await scenario.Run("run", file, "--devices", "cpu:1")).MustSucceed();

        var refused = await scenario.Run("validate", file, "--set", "metrics.psnr=divco.metrics:PSNR");
        refused.MustEndWith(2);
        Assert.Mentions(refused.Errors, "trial.metrics.psnr", "/nowhere/python", "DIVCO_PYTHON");
    }

    private static Scenario CreateScenario()
    {
        TestPython.Require("torch");
        var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
        scenario.Write("mine.py", Code);
        return scenario;
    }

    private static string CreateSweep(string trial, string sweep = "") =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: judged}
            spec: { {{sweep}} trial: {dataset: {name: modes}, model: {width: 4}, batch_size: 8, steps: 2, {{trial}} } }
            """;
}
