using System.Text.Json.Nodes;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Tests.Server;
using DivCo.Cluster.Trials;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace DivCo.Cluster.Tests.Results;

/// <summary>
/// The MLflow client with a server that answers according to MLflow's REST
/// reference. These tests run alone, because one measures this process's memory.
/// </summary>
[CollectionDefinition(nameof(MlflowClientTests), DisableParallelization = true)]
[Collection(nameof(MlflowClientTests))]
public sealed class MlflowClientTests
{
    [Fact]
    public async Task A_trial_is_a_run_with_its_parameters_and_every_metric_once()
    {
        await using var server = await TrackingServer.Start();
        using var http = new HttpClient { BaseAddress = server.Address };
        var trial = SweepFilesTests.Sweep().Status.Trials[0];
        MetricsLine[] lines =
        [
            .. Enumerable
                .Range(1, 700)
                .Select(step => new MetricsLine(
                    "demo/0",
                    step,
                    1,
                    LineKind.Losses,
                    new Dictionary<string, double>
                    {
                        ["loss_g"] = step,
                        ["loss_d"] = double.NaN,
                        ["diversity"] = 1,
                    }
                )),
        ];
        var run = await new MlflowClient(http).Send(null, trial, lines);
        Assert.Equal("run-1", run);
        Assert.Equal(["demo"], server.Experiments);
        var kept = server.Runs["run-1"];
        Assert.Equal("FINISHED", (string?)kept["status"]);
        Assert.Equal("0.5", (string?)kept["params"]!["tau"]);
        Assert.Equal(1400, (int)kept["metrics"]!);

        // A new client, as after a restart, finds the same MLflow run.
        Assert.Equal("run-1", await new MlflowClient(http).Send(null, trial, []));
        Assert.Single(server.Runs);
    }

    [Fact]
    public async Task While_MLflow_is_away_lines_wait_in_the_file_and_not_in_memory()
    {
        const int Parts = 40,
            LinesOfPart = 1000;
        using var folder = new TemporaryFolder();
        await using var server = await TrackingServer.Start();
        using var way = new Way();
        using var http = new HttpClient(way) { BaseAddress = server.Address };
        var (mlflow, trial) = (new MlflowClient(http), SweepFilesTests.Sweep().Status.Trials[0]);
        var folders = new TrialFolders(Path.Combine(folder.Path, "trials", "0"));
        var history = new TrialExport("diversity", folders, Path.Combine(folder.Path, "events"));
        Directory.CreateDirectory(folders.Root);
        var held = 0L;
        for (var part = 0; part < Parts; part++)
        {
            await File.AppendAllLinesAsync(
                folders.Metrics,
                Enumerable
                    .Range(part * LinesOfPart + 1, LinesOfPart)
                    .Select(step =>
                        new MetricsLine(
                            "demo/0",
                            step,
                            1,
                            LineKind.Losses,
                            new Dictionary<string, double> { ["loss_g"] = step }
                        ).Write()
                    ),
                TestContext.Current.CancellationToken
            );
            trial.Revision++;
            await history.Update(trial);
            await Assert.ThrowsAsync<HttpRequestException>(() => history.Send(trial, mlflow));
            held = part == 0 ? Held() : held;
        }

        // Parsed into objects, the lines would take more than 10 MB.
        Assert.InRange(Held() - held, long.MinValue, 3_000_000);

        way.IsOpen = true;
        await history.Send(trial, mlflow);
        Assert.Equal(Parts * LinesOfPart, (int)server.Runs["run-1"]["metrics"]!);
        trial.Revision++;
        await history.Send(trial, mlflow);
        Assert.Equal(Parts * LinesOfPart, (int)server.Runs["run-1"]["metrics"]!);
    }

    private static long Held()
    {
        GC.Collect();
        GC.WaitForPendingFinalizers();
        return GC.GetTotalMemory(forceFullCollection: true);
    }

    /// <summary>Network connection to a server, which a test can interrupt.</summary>
    private sealed class Way() : DelegatingHandler(new SocketsHttpHandler())
    {
        public bool IsOpen { get; set; }

        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancel) =>
            IsOpen ? base.SendAsync(request, cancel) : throw new HttpRequestException("connection refused");
    }

    private sealed class TrackingServer(WebApplication app) : IAsyncDisposable
    {
        public Uri Address => new(app.Urls.Single() + "/");

        public List<string> Experiments { get; } = [];

        public Dictionary<string, JsonObject> Runs { get; } = [];

        public static async Task<TrackingServer> Start()
        {
            var builder = WebApplication.CreateSlimBuilder();
            builder.Logging.ClearProviders();
            builder.WebHost.UseUrls("http://127.0.0.1:0");
            var server = new TrackingServer(builder.Build());
            server.Map();
            return server;
        }

        private WebApplication App => app;

        private void Map()
        {
            App.MapGet("/api/2.0/mlflow/experiments/get-by-name", (string experiment_name) =>
                Experiments.Contains(experiment_name)
                    ? Results(new { experiment = new { experiment_id = "1", name = experiment_name } })
                    : Microsoft.AspNetCore.Http.Results.Json(
                        new { error_code = "RESOURCE_DOES_NOT_EXIST" },
                        statusCode: 404
                    )
            );
            Post("experiments/create", body =>
            {
                Experiments.Add((string)body["name"]!);
                return new { experiment_id = "1" };
            });
            Post("runs/search", body =>
            {
                var found = Runs.Where(run =>
                        (string)body["filter"]! == $"tags.`divco.trial` = '{(string?)run.Value["tag"]}'"
                    )
                    .Select(run => new { info = new { run_id = run.Key } })
                    .ToArray();
                return found.Length > 0 ? new { runs = found } : new { };
            });
            Post("runs/create", body =>
            {
                var id = $"run-{Runs.Count + 1}";
                Runs.Add(
                    id,
                    new JsonObject
                    {
                        ["tag"] = (string)body["tags"]![0]!["value"]!,
                        ["params"] = new JsonObject(),
                        ["metrics"] = 0,
                    }
                );
                return new { run = new { info = new { run_id = id } } };
            });
            Post("runs/log-batch", body =>
            {
                var run = Runs[(string)body["run_id"]!];
                var metrics = (body["metrics"] as JsonArray)?.Count ?? 0;
                Assert.InRange(metrics, 0, 1000);
                run["metrics"] = (int)run["metrics"]! + metrics;
                foreach (var parameter in body["params"] as JsonArray ?? [])
                {
                    run["params"]![(string)parameter!["key"]!] = (string)parameter["value"]!;
                }

                return new { };
            });
            Post("runs/update", body =>
            {
                Runs[(string)body["run_id"]!]["status"] = (string)body["status"]!;
                return new { };
            });
            App.StartAsync().GetAwaiter().GetResult();
        }

        private void Post(string verb, Func<JsonNode, object> answer) =>
            App.MapPost($"/api/2.0/mlflow/{verb}", async (HttpRequest request) =>
                Results(answer((await JsonNode.ParseAsync(request.Body))!))
            );

        private static IResult Results(object answer) => Microsoft.AspNetCore.Http.Results.Json(answer);

        public ValueTask DisposeAsync() => app.DisposeAsync();
    }
}
