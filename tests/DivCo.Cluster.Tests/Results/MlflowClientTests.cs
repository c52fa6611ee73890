using System.Net;
using System.Text;
using System.Text.Json.Nodes;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;
using static DivCo.Cluster.Tests.Trials.MetricsLines;

namespace DivCo.Cluster.Tests.Results;

/// <summary>These tests run alone, because one measures this process's memory.</summary>
[CollectionDefinition(nameof(MlflowClientTests), DisableParallelization = true)]
public sealed class MlflowClientTestsAlone;

/// <summary>The MLflow client, with a real server or none. Each test has its own experiments on that server.</summary>
[Collection(nameof(MlflowClientTests))]
public sealed class MlflowClientTests(SharedMlflow shared) : IClassFixture<SharedMlflow>
{
    [Fact]
    [Trait("speed", "long")]
    public async Task After_an_outage_and_a_restart_MLflow_has_one_run_with_every_metric_once()
    {
        using var folder = new TemporaryFolder();
        var server = await shared.Server;
        using var way = new Way();
        using var http = new HttpClient(way) { BaseAddress = server.Address };
        var sweep = SweepFilesTests.Sweep();
        var folders = new ResultsLayout(folder.Path).GetSweep("demo").GetTrial(0);
        Directory.CreateDirectory(folders.Samples);
        File.WriteAllBytes(Path.Combine(folders.Samples, "step-000010.png"), [1, 2, 3]);
        File.WriteAllLines(
            folders.Metrics,
            Enumerable
                .Range(1, 1100)
                .Select(step => OfLosses(step, ("loss_g", step), ("loss_d", step == 5 ? double.NaN : 1)).Write())
        );

        var files = Files("demo");
        Assert.Mentions(await Write(files), "MLflow", "connection refused");
        way.IsOpen = true;
        foreach (var writer in (SweepFiles[])[files, Files("demo")])
        {
            var warning = await Write(writer);
            Assert.True(warning == "", warning);
        }

        TestPython.Run(
            folder.Path,
            $$"""
            import mlflow
            client = mlflow.MlflowClient("{{server.Address}}")
            [run] = client.search_runs([client.get_experiment_by_name("demo").experiment_id])
            assert (run.info.run_name, run.info.status, run.data.params["tau"]) == ("demo/0", "FINISHED", "0.5"), run
            assert run.info.end_time - run.info.start_time == 60_000, run
            history = client.get_metric_history(run.info.run_id, "loss_g")
            assert sorted((one.step, one.value) for one in history) == [(step, step) for step in range(1, 1101)]
            assert run.data.metrics == {"loss_g": 1100, "loss_d": 1}, run
            client.create_experiment("elsewhere", artifact_location="s3://bucket")
            """
        );

        // This experiment's pictures would have to go to S3.
        sweep.Status.Trials[0].Id = "elsewhere/0";
        Assert.Mentions(await Write(Files("elsewhere")), "MLflow", "pictures", "--serve-artifacts");

        SweepFiles Files(string id) =>
            new(
                id,
                new(Path.Combine(folder.Path, "demo")),
                new MlflowClient(http, firstPause: TimeSpan.Zero),
                TimeProvider.System,
                NullLogger.Instance
            );

        async Task<string> Write(SweepFiles writer)
        {
            sweep.Status.Revision++;
            writer.Update(() => sweep, hasEnded: true);
            await writer.Flush();
            return writer.Warning;
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_deleted_run_a_busy_server_and_odd_names_cost_no_other_trial_anything()
    {
        using var folder = new TemporaryFolder();
        var server = await shared.Server;
        using var way = new Nuisance();
        using var http = new HttpClient(way) { BaseAddress = server.Address };
        var sweep = SweepFilesTests.Sweep();
        var first = sweep.Status.Trials[0];
        first.Id = "odd/0";
        sweep.Status.Trials.Clear();
        sweep.Status.Trials.Add([first, new(first) { Id = "odd/1" }]);
        var layout = new ResultsLayout(folder.Path).GetSweep("odd");
        string[] names = ["loss", "/loss", "a//b/", "../up", "..x", "./a/.", "top@5", $"{new string('a', 249)}/b"];
        foreach (var trial in new[] { layout.GetTrial(0), layout.GetTrial(1) })
        {
            Directory.CreateDirectory(trial.Root);
            File.WriteAllLines(trial.Metrics, [OfLosses(1, [.. names.Select(name => (name, 1.0))]).Write()]);
        }

        var files = new SweepFiles("odd", layout, new(http, TimeSpan.Zero), TimeProvider.System, NullLogger.Instance);
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();

        Assert.Mentions(files.Warning, "MLflow", "refused", "odd/0");
        TestPython.Run(
            folder.Path,
            $$"""
            import mlflow
            client = mlflow.MlflowClient("{{server.Address}}")
            [run] = client.search_runs([client.get_experiment_by_name("odd").experiment_id])
            assert (run.info.run_name, run.info.status, len(run.data.metrics)) == ("odd/1", "FINISHED", {{names.Length}}), run
            """
        );
    }

    [Fact]
    public void Credentials_in_the_address_come_before_those_in_the_environment()
    {
        var basic = MlflowRules.FindCredentials(new("http://alice:a%40b@localhost"), _ => "other")!;
        Assert.Equal(("Basic", Convert.ToBase64String("alice:a@b"u8)), (basic.Scheme, basic.Parameter));
        Assert.Equal("Bearer other", $"{MlflowRules.FindCredentials(new("http://localhost"), _ => "other")}");
    }

    [Fact]
    public async Task While_MLflow_is_away_lines_wait_in_the_file_and_not_in_memory()
    {
        const int Parts = 40,
            LinesOfPart = 1000;
        using var folder = new TemporaryFolder();
        using var way = new Way();
        using var http = new HttpClient(way) { BaseAddress = new Uri("http://mlflow.invalid") };
        var mlflow = new MlflowClient(http, firstPause: TimeSpan.Zero);
        var trial = SweepFilesTests.Sweep().Status.Trials[0];
        var folders = new TrialFolders(Path.Combine(folder.Path, "trials", "0"));
        var history = new TrialExport(SweepFilesTests.Sweep().Spec, folders, Path.Combine(folder.Path, "events"));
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

    /// <summary>A proxy that answers every other request with 429, and deletes the first run as soon as it exists.</summary>
    private sealed class Nuisance() : DelegatingHandler(new SocketsHttpHandler())
    {
        private bool _isBusy;
        private bool _hasDeleted;

        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request,
            CancellationToken cancel
        )
        {
            _isBusy = !_isBusy;
            var answer = _isBusy ? new(HttpStatusCode.TooManyRequests) : await base.SendAsync(request, cancel);
            if (
                !_isBusy
                && !_hasDeleted
                && request.RequestUri!.AbsolutePath.EndsWith("runs/create", StringComparison.Ordinal)
            )
            {
                _hasDeleted = true;
                var id = JsonNode.Parse(await answer.Content.ReadAsStringAsync(cancel))!["run"]!["info"]!["run_id"];
                using var deletion = new HttpRequestMessage(HttpMethod.Post, new Uri(request.RequestUri, "delete"));
                deletion.Content = new StringContent($"{{\"run_id\": \"{id}\"}}", Encoding.UTF8, "application/json");
                using var deleted = await base.SendAsync(deletion, cancel);
                deleted.EnsureSuccessStatusCode();
            }

            return answer;
        }
    }
}
