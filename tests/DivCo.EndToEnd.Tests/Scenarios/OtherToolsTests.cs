using System.Text.Json.Nodes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that real servers of MLflow and TensorBoard show a training, and that users hear of it if they can't.</summary>
[Trait("speed", "long")]
public sealed class OtherToolsTests
{
    private static readonly string _spec = Specs.Tiny(steps: 8, workers: 1);

    [Fact]
    public async Task MLflow_and_TensorBoard_have_the_settings_metrics_and_pictures_of_a_run()
    {
        await using var scenario = new Scenario();
        using var mlflow = await PythonServer.StartMlflow(scenario.Folder);
        scenario.Environment["MLFLOW_TRACKING_URI"] = $"{mlflow.Address}";
        Assert.Empty(Warnings(await Run(scenario)));
        TestPython.Run(
            scenario.Folder,
            $$"""
            import json, os, pathlib
            os.environ["MLFLOW_DISABLE_TELEMETRY"] = "true"
            import mlflow
            mlflow.set_tracking_uri("{{mlflow.Address}}")
            client, trial = mlflow.MlflowClient(), pathlib.Path("results/mine/trials/0")
            [run] = client.search_runs([client.get_experiment_by_name("mine").experiment_id])
            assert run.info.status == "FINISHED", run

            def flatten(section, prefix=""):
                for name, value in section.items():
                    yield from flatten(value, f"{prefix}{name}.") if isinstance(value, dict) else [(prefix + name, value)]

            settings = dict(flatten(json.loads(max(trial.glob("checkpoints/*/trial.json")).read_text())))
            assert len(settings) > 20 and settings.keys() == run.data.params.keys(), (settings, run)
            for name in ("model.width", "dataset.name", "lambda_contra", "optimizer.lr"):
                assert type(settings[name])(run.data.params[name]) == settings[name], name

            lines = [json.loads(line) for line in (trial / "metrics.jsonl").read_text().splitlines()]
            for name in ("loss_g", "diversity"):
                logged = {(one.step, one.value) for one in client.get_metric_history(run.info.run_id, name)}
                assert logged and logged == {(line["step"], line["metrics"][name]) for line in lines if name in line["metrics"]}, name

            def pictures(folder):
                return {file.name: file.read_bytes() for file in pathlib.Path(folder).glob("step-*.png")}

            downloaded = pictures(client.download_artifacts(run.info.run_id, "samples", "."))
            assert "step-000008.png" in downloaded and downloaded == pictures(trial / "samples"), list(downloaded)
            """
        );

        using var tensorBoard = await PythonServer.StartTensorBoard(
            Path.Combine(scenario.Results, "mine", "tensorboard")
        );
        using var http = new HttpClient { BaseAddress = new Uri(tensorBoard.Address, "data/plugin/") };
        var losses = await Read("scalars/scalars?run=0&tag=loss_g", points => (int?)points.AsArray()[^1]![1] == 8);
        var last = File.ReadLines(Path.Combine(scenario.Results, "mine", "trials", "0", "metrics.jsonl"))
            .Select(line => (float?)JsonNode.Parse(line)!["metrics"]!["loss_g"])
            .Last(loss => loss is not null);
        Assert.Equal(last, (float)losses.AsArray()[^1]![2]!);

        var images = await Read("images/images?run=0/samples&tag=samples", all =>
            (int?)all.AsArray()[^1]!["step"] == 8
        );
        Assert.Equal(
            File.ReadAllBytes(Path.Combine(scenario.Results, "mine", "trials", "0", "samples", "step-000008.png")),
            await http.GetByteArrayAsync(
                new Uri($"images/individualImage?{images.AsArray()[^1]!["query"]}", UriKind.Relative),
                TestContext.Current.CancellationToken
            )
        );

        var request = Uri.EscapeDataString("""{"allowedStatuses": ["STATUS_UNKNOWN"], "sliceSize": 10}""");
        var table = await Read($"hparams/session_groups?request={request}", found => (int?)found["totalSize"] == 1);
        var settings = table["sessionGroups"]![0]!["hparams"]!;
        Assert.Equal((4, "modes"), ((double)settings["model.width"]!, (string?)settings["dataset.name"]));

        // TensorBoard answers while it's still loading the files.
        Task<JsonNode> Read(string path, Func<JsonNode, bool> isComplete) =>
            Deadline.Until($"TensorBoard to have {path}", async () =>
            {
                using var answer = await http.GetAsync(new Uri(path, UriKind.Relative));
                var json = answer.IsSuccessStatusCode ? JsonNode.Parse(await answer.Content.ReadAsStringAsync()) : null;
                return json is not (null or JsonArray { Count: 0 }) && isComplete(json) ? json : null;
            });
    }

    [Fact]
    public async Task Run_warns_once_if_MLflow_is_unreachable()
    {
        await using var scenario = new Scenario();
        var nobody = $"127.0.0.1:{FreePorts.Take()}";
        scenario.Environment["MLFLOW_TRACKING_URI"] = $"http://{nobody}";
        Assert.Mentions(Assert.Single(Warnings(await Run(scenario))), "MLflow", nobody);
    }

    [Fact]
    public async Task Watch_warns_once_if_the_address_of_MLflow_is_a_database()
    {
        await using var scenario = new Scenario();
        scenario.Environment["MLFLOW_TRACKING_URI"] = "sqlite:///mlflow.db";
        await scenario.Server("north");
        var sweep = await scenario.Submit(_spec);
        var watched = await scenario.Run("watch", sweep.Id);
        watched.MustSucceed();
        Assert.Mentions(Assert.Single(Warnings(watched)), "MLFLOW_TRACKING_URI", "http://");
    }

    private static async Task<CommandResult> Run(Scenario scenario)
    {
        var result = await scenario.Run(
            "run",
            scenario.Write("sweep.yaml", _spec),
            "--id",
            "mine",
            "--devices",
            "cpu:1"
        );
        result.MustSucceed();
        return result;
    }

    private static IEnumerable<string> Warnings(CommandResult result) =>
        result.Errors.Split('\n').Where(line => line.StartsWith("warning: ", StringComparison.Ordinal));
}
