using System.Globalization;
using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Polly;
using Polly.Retry;

namespace DivCo.Cluster.Results;

/// <summary>Client that copies trials to an MLflow tracking server. A sweep becomes an experiment, a trial becomes a run.</summary>
/// <param name="firstPause">The time before the first retry of a request. It doubles for each further one.</param>
internal sealed class MlflowClient(HttpClient http, TimeSpan firstPause)
{
    private const string TrialTag = "divco.trial";

    /// <summary>A trial that goes on after a change keeps its id. It needs another run, because MLflow can't change parameters.</summary>
    private const string HashTag = "divco.trial_hash";

    private readonly Dictionary<string, string> _experiments = [];

    private readonly ResiliencePipeline<HttpResponseMessage> _retries =
        new ResiliencePipelineBuilder<HttpResponseMessage>()
            .AddRetry(
                new RetryStrategyOptions<HttpResponseMessage>
                {
                    ShouldHandle = new PredicateBuilder<HttpResponseMessage>()
                        .Handle<HttpRequestException>()
                        .HandleResult(answer => MlflowRules.IsTransient(answer.StatusCode)),
                    MaxRetryAttempts = 3, // a user waits for the last write
                    BackoffType = DelayBackoffType.Exponential,
                    Delay = firstPause,
                }
            )
            .Build();

    /// <summary>The first refusal of metrics, parameters or a picture, which were then left out. Null if there was none.</summary>
    public string? Refusal { get; private set; }

    /// <summary>
    /// Creates a client for the server in MLFLOW_TRACKING_URI, with the credentials that MLflow's own client would use.
    /// Null if the variable is unset. If it doesn't hold an HTTP address, each call of the client fails.
    /// </summary>
    public static MlflowClient? FromEnvironment()
    {
        if (Environment.GetEnvironmentVariable("MLFLOW_TRACKING_URI") is not { Length: > 0 } given)
        {
            return null;
        }

        _ = Uri.TryCreate(given.TrimEnd('/') + "/", UriKind.Absolute, out var address);
        var http = new HttpClient
        {
            BaseAddress = address is { Scheme: "http" or "https" } ? address : null,
            Timeout = TimeSpan.FromSeconds(10),
            MaxResponseContentBufferSize = 16 << 20,
        };
        http.DefaultRequestHeaders.Authorization = MlflowRules.FindCredentials(
            address,
            Environment.GetEnvironmentVariable
        );
        return new MlflowClient(http, firstPause: TimeSpan.FromSeconds(0.5));
    }

    /// <summary>Creates a trial's run, or finds the one that an earlier process created, and sends the settings that it lacks.</summary>
    /// <exception cref="HttpRequestException">The server is unreachable or returned an error. All calls can be repeated safely.</exception>
    public async Task<MlflowRun> Open(Trial trial, IEnumerable<(string Path, Value Value)> settings)
    {
        var experiment = await FindOrCreateExperiment(TrialId.Parse(trial.Id).Sweep);
        var filter = $"tags.`{TrialTag}` = '{trial.Id}' and tags.`{HashTag}` = '{trial.TrialHash}'";
        var found = await Post("runs/search", new { experiment_ids = (string[])[experiment], filter });
        var run = found?["runs"]?.AsArray().FirstOrDefault() ?? await Create(trial, experiment);
        var id = (string?)run["info"]?["run_id"] ?? throw new HttpRequestException("its response has no run_id");

        // MLflow refuses to change a parameter, and a later release may have other defaults.
        var parameters = settings
            .Select(one => new
            {
                key = MlflowRules.ToKey(one.Path),
                value = MlflowRules.ToValue(
                    Convert.ToString(TrialExport.ToObject(one.Value), CultureInfo.InvariantCulture)!
                ),
            })
            .ExceptBy(run["data"]?["params"]?.AsArray().Select(one => (string?)one?["key"]) ?? [], one => one.key);
        foreach (var batch in parameters.Chunk(MlflowRules.MaxParameters))
        {
            await SkipIfRefused(
                $"parameters of {trial.Id}",
                Post("runs/log-batch", new { run_id = id, @params = batch })
            );
        }

        return new MlflowRun(id, (string?)run["info"]?["artifact_uri"] ?? "");
    }

    /// <summary>Sends a trial's new metrics and its state. Omits NaN and infinity: MLflow refuses a NaN that is sent a second time.</summary>
    public async Task Send(MlflowRun run, Trial trial, IReadOnlyList<MetricsLine> lines)
    {
        var metrics = lines.SelectMany(line =>
            line.Metrics.Where(metric => double.IsFinite(metric.Value))
                .Select(metric => new
                {
                    key = MlflowRules.ToKey(metric.Key),
                    value = metric.Value,
                    timestamp = (line.At ?? DateTimeOffset.UnixEpoch).ToUnixTimeMilliseconds(),
                    step = line.Step,
                })
        );
        foreach (var batch in metrics.Chunk(MlflowRules.MaxMetrics))
        {
            await SkipIfRefused(
                $"metrics of {trial.Id}",
                Post("runs/log-batch", new { run_id = run.Id, metrics = batch })
            );
        }

        var status = trial.State switch
        {
            State.Succeeded => "FINISHED",
            State.Failed => "FAILED",
            State.Stopped or State.CutShort or State.Interrupted => "KILLED",
            State.Queued => "SCHEDULED",
            State.Running or State.Stopping or State.Paused or State.Unspecified => "RUNNING",
            _ => "RUNNING", // a state of a newer server
        };
        var end = trial.EndedAt?.ToDateTimeOffset().ToUnixTimeMilliseconds();
        await Post(
            "runs/update",
            new
            {
                run_id = run.Id,
                status,
                end_time = end,
            }
        );
    }

    /// <summary>Uploads a picture to the folder "samples" of a run's artifacts.</summary>
    public async Task SendPicture(MlflowRun run, string file)
    {
        if (!Uri.TryCreate(run.Artifacts, UriKind.Absolute, out var folder) || folder.Scheme != "mlflow-artifacts")
        {
            throw new HttpRequestException(
                "it takes no pictures, because the experiment's artifacts don't go through the server; start 'mlflow server' with --serve-artifacts, and without --default-artifact-root"
            );
        }

        using var content = new ByteArrayContent(await File.ReadAllBytesAsync(file));
        var path = $"mlflow-artifacts/artifacts{folder.AbsolutePath}/samples/{Path.GetFileName(file)}";
        await SkipIfRefused($"the picture {file}", Call(HttpMethod.Put, path, content));
    }

    private async Task SkipIfRefused(string what, Task request)
    {
        try
        {
            await request;
        }
        catch (HttpRequestException e) when (MlflowRules.IsRefusal(e))
        {
            Refusal ??= $"it has refused {what}: {e.Message}";
        }
    }

    private async Task<JsonNode> Create(Trial trial, string experiment)
    {
        var run = new
        {
            experiment_id = experiment,
            run_name = trial.Id,
            start_time = (trial.StartedAt ?? trial.EndedAt)?.ToDateTimeOffset().ToUnixTimeMilliseconds(),
            tags = new[] { new { key = TrialTag, value = trial.Id }, new { key = HashTag, value = trial.TrialHash } },
        };
        return (await Post("runs/create", run))?["run"] ?? throw new HttpRequestException("its response has no run");
    }

    private async Task<string> FindOrCreateExperiment(string sweep)
    {
        if (_experiments.TryGetValue(sweep, out var known))
        {
            return known;
        }

        string? id;
        try
        {
            var path = $"mlflow/experiments/get-by-name?experiment_name={Uri.EscapeDataString(sweep)}";
            id = (string?)(await Call(HttpMethod.Get, path, content: null))?["experiment"]?["experiment_id"];
        }
        catch (HttpRequestException e) when (e.StatusCode == HttpStatusCode.NotFound)
        {
            id = (string?)(await Post("experiments/create", new { name = sweep }))?["experiment_id"];
        }

        return _experiments[sweep] = id ?? throw new HttpRequestException("its response has no experiment_id");
    }

    private async Task<JsonNode?> Post(string verb, object body)
    {
        // Unlike JsonContent, this content has a length. MLflow's default server reads a chunked body as empty.
        using var content = new StringContent(JsonSerializer.Serialize(body), Encoding.UTF8, "application/json");
        return await Call(HttpMethod.Post, $"mlflow/{verb}", content);
    }

    private async Task<JsonNode?> Call(HttpMethod method, string path, HttpContent? content)
    {
        var server = http.BaseAddress
            ?? throw new HttpRequestException(
                "MLFLOW_TRACKING_URI doesn't start with http:// or https://; run 'mlflow server', and use its address"
            );
        var address = new Uri(server, $"api/2.0/{path}");
        try
        {
            using var answer = await _retries.ExecuteAsync(async cancel =>
                await http.SendAsync(new HttpRequestMessage(method, address) { Content = content }, cancel)
            );
            var text = await answer.Content.ReadAsStringAsync();
            var start = string.Concat(text.Take(300)).ReplaceLineEndings(" ");
            return answer.IsSuccessStatusCode
                ? JsonNode.Parse(text)
                : throw new HttpRequestException(
                    $"it returned {(int)answer.StatusCode}: {start}",
                    null,
                    answer.StatusCode
                );
        }
        catch (Exception e) when (e is JsonException or TaskCanceledException)
        {
            throw new HttpRequestException($"no valid response from {server.Authority}: {e.Message}", e);
        }
    }
}

/// <param name="Artifacts">URI of the run's folder for files.</param>
internal sealed record MlflowRun(string Id, string Artifacts);
