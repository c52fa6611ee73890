using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Board.Tests;

/// <summary>Fake cluster that serves the public API on a real socket. Tests add and change its sweeps in memory.</summary>
internal sealed class FakeCluster : IAsyncDisposable
{
    /// <summary>The cluster knows every caller by this user name.</summary>
    public const string Caller = "somebody";

    private readonly Lock _lock = new();
    private readonly Dictionary<string, Sweep> _sweeps = [];
    private WebApplication? _app;

    public Uri Address { get; private set; } = new("http://127.0.0.1:1");

    /// <summary>The role that each token gives. If there are no tokens, every caller is accepted.</summary>
    public Dictionary<string, AccessRole> Tokens { get; } = [];

    public List<Device> Devices { get; } = [];

    public static async Task<FakeCluster> Start()
    {
        var cluster = new FakeCluster();
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel =>
            kestrel.Listen(System.Net.IPAddress.Loopback, 0, listen => listen.Protocols = HttpProtocols.Http2)
        );
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(cluster);
        cluster._app = builder.Build();
        cluster._app.MapGrpcService<Sweeps>();
        cluster._app.MapGrpcService<Checkpoints>();
        cluster._app.MapGrpcService<Cluster>();
        await cluster._app.StartAsync();
        cluster.Address = new Uri(cluster._app.Urls.Single());
        return cluster;
    }

    public void Add(Sweep sweep)
    {
        lock (_lock)
        {
            _sweeps[sweep.Id] = FakeSweep.UpdateSummary(sweep);
        }
    }

    /// <summary>Changes a trial as the cluster would: the sweep gets a new revision and may get another best trial.</summary>
    public void Change(string trialId, Action<Trial> change)
    {
        lock (_lock)
        {
            var sweep = _sweeps[TrialId.Parse(trialId).Sweep];
            var trial = sweep.Status.Trials[TrialId.Parse(trialId).Index];
            change(trial);
            trial.Revision = ++sweep.Status.Revision;
            FakeSweep.UpdateSummary(sweep);
        }
    }

    /// <summary>Changes a sweep. Refuses callers who aren't at least submitters.</summary>
    private Task<Sweep> Grow(string id, ServerCallContext context, Action<Sweep> change)
    {
        Admit(context, AccessRole.Submitter);
        lock (_lock)
        {
            var sweep = _sweeps[id];
            change(sweep);
            sweep.Status.Revision++;
            foreach (var trial in sweep.Status.Trials.Where(trial => trial.Revision == 0))
            {
                trial.Revision = sweep.Status.Revision;
            }

            return Task.FromResult(FakeSweep.UpdateSummary(sweep).Clone());
        }
    }

    public Sweep Find(string id) => Read(id, sweep => sweep.Clone());

    /// <summary>
    /// Reads part of a sweep without copying the rest. For ten thousand trials, a copy for each page would take most of a test's time.
    /// </summary>
    private T Read<T>(string id, Func<Sweep, T> take)
    {
        lock (_lock)
        {
            return _sweeps.TryGetValue(id, out var sweep)
                ? take(sweep)
                : throw new RpcException(new(StatusCode.NotFound, $"there is no sweep {id}"));
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _app!.StopAsync(new CancellationToken(true));
        await _app.DisposeAsync();
    }

    private void Admit(ServerCallContext context, AccessRole needed = AccessRole.Viewer)
    {
        var token = context.RequestHeaders.GetValue("authorization")?["Bearer ".Length..];
        if (
            Tokens.Count > 0
            && (
                token is null || !Tokens.TryGetValue(token, out var role)
                    ? throw new RpcException(new(StatusCode.Unauthenticated, "unknown token"))
                    : role
            ) < needed
        )
        {
            throw new RpcException(new(StatusCode.PermissionDenied, $"{context.Method} requires {needed}"));
        }
    }

    private Trial FindTrial(string id) =>
        TrialId.TryParse(id, out var trial)
        && Read(trial.Sweep, sweep => sweep.Status.Trials.ElementAtOrDefault(trial.Index)?.Clone()) is { } found
            ? found
            : throw new RpcException(new(StatusCode.NotFound, $"there is no trial {id}"));

    private sealed class Sweeps(FakeCluster cluster) : SweepService.SweepServiceBase
    {
        public override Task<Sweep> Get(GetSweepRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            return Task.FromResult(cluster.Read(request.Id, WithoutTrials));
        }

        public override Task<ListSweepsResponse> List(ListSweepsRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            return Task.FromResult(
                new ListSweepsResponse
                {
                    Sweeps = { cluster._sweeps.Keys.Select(id => cluster.Read(id, WithoutTrials)) },
                }
            );
        }

        public override Task<ListTrialsResponse> ListTrials(ListTrialsRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            return Task.FromResult(cluster.Read(request.SweepId, sweep =>
                {
                    var trials = sweep.Status.Trials.Where(trial =>
                        (trial.Revision > request.ChangedAfter || request.ChangedAfter == 0)
                        && (request.States.Count == 0 || request.States.Contains(trial.State))
                    );
                    trials = request.OrderBy == "value" ? FakeSweep.BestFirst(trials) : trials;
                    var from = request.PageToken == "" ? 0 : int.Parse(request.PageToken);
                    var page = trials.Skip(from).Take(request.PageSize + 1).Select(trial => trial.Clone()).ToList();
                    return new ListTrialsResponse
                    {
                        Trials = { page.Take(request.PageSize) },
                        NextPageToken = page.Count > request.PageSize ? $"{from + request.PageSize}" : "",
                        Revision = sweep.Status.Revision,
                    };
                }));
        }

        public override Task<Trial> GetTrial(GetTrialRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            return Task.FromResult(cluster.FindTrial(request.Id));
        }

        public override async Task History(
            HistoryRequest request,
            IServerStreamWriter<MetricsReport> answers,
            ServerCallContext context
        )
        {
            cluster.Admit(context);
            foreach (
                var report in FakeSweep
                    .HistoryOf(cluster.FindTrial(request.TrialId))
                    .Where(report => report.Step > request.AfterStep)
            )
            {
                await answers.WriteAsync(report, context.CancellationToken);
            }
        }

        public override Task Logs(LogsRequest request, IServerStreamWriter<LogLine> answers, ServerCallContext context)
        {
            cluster.Admit(context);
            return answers.WriteAsync(
                new LogLine
                {
                    Server = "worker-0",
                    Level = "information",
                    Text = $"{request.TrialId} begins",
                }
            );
        }

        public override Task<Sweep> Stop(StopRequest request, ServerCallContext context) =>
            Act(request.Id, State.Stopped, context);

        public override Task<Sweep> Resume(ResumeRequest request, ServerCallContext context) =>
            Act(request.Id, State.Queued, context);

        public override Task<Sweep> Extend(ExtendRequest request, ServerCallContext context) =>
            cluster.Grow(request.Id, context, sweep => sweep.Spec.Limits.MaxTrials += request.MoreTrials);

        public override Task<Sweep> AddTrials(AddTrialsRequest request, ServerCallContext context)
        {
            // The real cluster also refuses a negative tau, but with a different message.
            if (request.Parameters.GetValueOrDefault("tau")?.NumberValue is < 0)
            {
                throw new RpcException(new(StatusCode.FailedPrecondition, "tau: -1 is out of range"));
            }

            return cluster.Grow(request.Id, context, sweep => sweep.Status.Trials.Add(
                    Enumerable
                        .Range(sweep.Status.Trials.Count, request.Seeds)
                        .Select(index => new Trial
                        {
                            Id = $"{sweep.Id}/{index}",
                            State = State.Queued,
                            Parameters = { request.Parameters },
                            SearchReason = "added by a user",
                        })
                ));
        }

        private Task<Sweep> Act(string id, State state, ServerCallContext context)
        {
            cluster.Admit(context, AccessRole.Submitter);
            var sweep = cluster.Find(id.Split('/')[0]);
            foreach (var trial in sweep.Status.Trials.Where(trial => trial.Id == id || sweep.Id == id))
            {
                if (
                    state == State.Stopped
                        ? trial.State is State.Running or State.Queued
                        : trial.State is State.Stopped or State.Failed
                )
                {
                    cluster.Change(trial.Id, changed => changed.State = state);
                }
            }

            return Task.FromResult(cluster.Find(sweep.Id));
        }

        private static Sweep WithoutTrials(Sweep sweep)
        {
            var status = new SweepStatus
            {
                State = sweep.Status.State,
                Reason = sweep.Status.Reason,
                Revision = sweep.Status.Revision,
                SubmittedAt = sweep.Status.SubmittedAt,
                SubmittedBy = sweep.Status.SubmittedBy,
                Team = sweep.Status.Team,
                TimeSpent = sweep.Status.TimeSpent,
                Best = sweep.Status.Best,
                Tied = { sweep.Status.Tied },
                Counts = sweep.Status.Counts,
            };
            if (sweep.Status.HasBestValue)
            {
                status.BestValue = sweep.Status.BestValue;
            }

            return new Sweep
            {
                Id = sweep.Id,
                Spec = sweep.Spec.Clone(),
                Status = status,
            };
        }
    }

    private sealed class Checkpoints(FakeCluster cluster) : CheckpointService.CheckpointServiceBase
    {
        private static readonly byte[] _high = Read("samples.png"),
            _low = Read("pairs.png");

        private static byte[] Read(string name) => File.ReadAllBytes(Path.Combine(AppContext.BaseDirectory, name));

        public override Task<ListCheckpointsResponse> List(ListCheckpointsRequest request, ServerCallContext context)
        {
            var trial = cluster.FindTrial(request.TrialId);
            return Task.FromResult(
                new ListCheckpointsResponse
                {
                    Checkpoints = { Steps(trial).TakeLast(3).Select(step => FakeSweep.CheckpointOf(trial, step)) },
                }
            );
        }

        public override Task<ListSamplesResponse> ListSamples(ListSamplesRequest request, ServerCallContext context)
        {
            var trial = cluster.FindTrial(request.TrialId);
            return Task.FromResult(
                new ListSamplesResponse
                {
                    Samples =
                    {
                        Steps(trial)
                            .Select(step => new Sample { TrialId = trial.Id, Name = $"step-{step:000000}.png" }),
                    },
                }
            );
        }

        public override Task<FileChunk> DownloadSample(DownloadSampleRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            // The pictures of the sweep "first" have fewer rows than those of other sweeps.
            var picture = request.TrialId.StartsWith("first/", StringComparison.Ordinal) ? _low : _high;
            return Task.FromResult(new FileChunk { File = request.Name, Data = ByteString.CopyFrom(picture) });
        }

        private static IEnumerable<int> Steps(Trial trial) =>
            Enumerable.Range(1, trial.Step / FakeSweep.Every).Select(number => number * FakeSweep.Every);
    }

    private sealed class Cluster(FakeCluster cluster) : ClusterService.ClusterServiceBase
    {
        public override Task<Access> GetAccess(GetAccessRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            var role = context.RequestHeaders.GetValue("authorization") is { } token
                ? cluster.Tokens[token["Bearer ".Length..]]
                : AccessRole.Operator;
            return Task.FromResult(new Access { Name = Caller, Role = role.ToString().ToLowerInvariant() });
        }

        public override Task<ListDevicesResponse> ListDevices(ListDevicesRequest request, ServerCallContext context)
        {
            cluster.Admit(context);
            return Task.FromResult(new ListDevicesResponse { Devices = { cluster.Devices } });
        }
    }
}
