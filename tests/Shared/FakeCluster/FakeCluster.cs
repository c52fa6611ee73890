using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Tests;

/// <summary>Fake cluster that serves the public API on a real socket. Tests add and change its sweeps in memory.</summary>
internal sealed class FakeCluster : IAsyncDisposable
{
    /// <summary>The cluster knows every caller by this user name.</summary>
    public const string Caller = "somebody";

    private readonly Lock _lock = new();
    private readonly List<Sweep> _sweeps = [];
    private WebApplication? _app;
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _breaks;

    public Uri Address { get; private set; } = new("http://127.0.0.1:1");

    /// <summary>The role that each token gives. If there are no tokens, every caller is accepted.</summary>
    public Dictionary<string, AccessRole> Tokens { get; } = [];

    public List<Device> Devices { get; } = [];

    public List<QueuedTrial> Queue { get; } = [];

    public List<OwnerUse> RecentUse { get; } = [];

    public List<string> Warnings { get; } = [];

    public List<Server> Servers { get; } = [];

    /// <summary>Returns the answer to a request for a picture.</summary>
    public Func<DownloadSampleRequest, FileChunk> Picture { get; set; } = request => new() { File = request.Name };

    public bool HasPictures { get; set; } = true;

    public Func<Trial, IEnumerable<MetricsReport>> History { get; set; } = FakeSweep.HistoryOf;

    /// <summary>Returns the next state of the sweep after a client has seen the current one. Null if the sweep doesn't change.</summary>
    public Func<Sweep, Sweep?> Next { get; set; } = _ => null;

    /// <summary>How many of the next Watch calls break after their first answer.</summary>
    public int BreakWatches;

    /// <summary>Sweeps returned by a list call. If null, the cluster's own are listed.</summary>
    public List<Sweep>? Listed { get; set; }

    /// <summary>The calls that submitted, watched, stopped or resumed, such as "stop demo".</summary>
    public List<string> Calls { get; } = [];

    /// <summary>The request ids of the stops and the extensions so far.</summary>
    public HashSet<string> Requests { get; } = [];

    /// <summary>Returns what an extension will do, or throws its refusal.</summary>
    public Func<ExtendRequest, ExtensionPlan> Plan { get; set; } = _ => new() { Effects = { "It trains on." } };

    /// <summary>A copy of the cluster's only sweep.</summary>
    public Sweep Sweep => ReadAll(sweep => sweep.Clone()).Single();

    /// <summary>Number of calls of <see cref="Break"/>.</summary>
    public int Breaks => Volatile.Read(ref _breaks);

    public static async Task<FakeCluster> Start(
        Sweep? sweep = null,
        TransferService.TransferServiceBase? transfers = null
    )
    {
        var cluster = new FakeCluster();
        if (sweep is not null)
        {
            cluster._sweeps.Add(sweep);
        }

        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel =>
            kestrel.Listen(System.Net.IPAddress.Loopback, 0, listen => listen.Protocols = HttpProtocols.Http2)
        );
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(cluster);
        if (transfers is not null)
        {
            builder.Services.AddSingleton(transfers);
        }

        cluster._app = builder.Build();
        cluster._app.MapGrpcService<FakeSweepService>();
        cluster._app.MapGrpcService<FakeCheckpointService>();
        cluster._app.MapGrpcService<FakeClusterService>();
        if (transfers is not null)
        {
            cluster._app.MapGrpcService<TransferService.TransferServiceBase>();
        }

        await cluster._app.StartAsync();
        cluster.Address = new Uri(cluster._app.Urls.Single());
        return cluster;
    }

    /// <summary>Ranks the trials of a sweep and adds it. Replaces a sweep with the same id.</summary>
    public void Add(Sweep sweep)
    {
        lock (_lock)
        {
            _sweeps.RemoveAll(other => other.Id == sweep.Id);
            _sweeps.Add(FakeSweep.UpdateSummary(sweep));
        }
    }

    /// <summary>Replaces the cluster's only sweep by a new revision, unless the function returns null.</summary>
    public void Change(Func<Sweep, Sweep?> change)
    {
        lock (_lock)
        {
            if (change(Sweep) is { } changed)
            {
                changed.Status.Revision++;
                _sweeps[0] = changed;
                WakeWatches();
            }
        }
    }

    /// <summary>Changes a trial as the cluster would: the sweep gets a new revision and may get another best trial.</summary>
    public void Change(string trialId, Action<Trial> change) => Revise(trialId, sweep =>
        {
            var trial = sweep.Status.Trials[TrialId.Parse(trialId).Index];
            change(trial);
            trial.Revision = sweep.Status.Revision;
            FakeSweep.UpdateSummary(sweep);
        });

    /// <summary>Gives a sweep a new revision, changes it, and returns a copy.</summary>
    public Sweep Revise(string id, Action<Sweep> change) => Read(id, sweep =>
        {
            sweep.Status.Revision++;
            change(sweep);
            WakeWatches();
            return sweep.Clone();
        });

    /// <summary>Breaks all open Watch calls before their next answer.</summary>
    public void Break()
    {
        lock (_lock)
        {
            _breaks++;
            WakeWatches();
        }
    }

    public Sweep Find(string id) => Read(id, sweep => sweep.Clone());

    /// <summary>
    /// Reads part of a sweep without copying the rest. For ten thousand trials, a copy for each page would take most of a test's time.
    /// </summary>
    /// <param name="id">Id of the sweep or of one of its trials.</param>
    public T Read<T>(string id, Func<Sweep, T> take)
    {
        lock (_lock)
        {
            return _sweeps.Find(one => one.Id == id.Split('/')[0]) is { } sweep
                ? take(sweep)
                : throw new RpcException(new(StatusCode.NotFound, $"there is no sweep {id}"));
        }
    }

    public List<T> ReadAll<T>(Func<Sweep, T> take)
    {
        lock (_lock)
        {
            return [.. _sweeps.Select(take)];
        }
    }

    public Trial FindTrial(string id) =>
        TrialId.TryParse(id, out var trial)
        && Read(trial.Sweep, sweep => sweep.Status.Trials.ElementAtOrDefault(trial.Index)?.Clone()) is { } found
            ? found
            : throw new RpcException(new(StatusCode.NotFound, $"there is no trial {id}"));

    /// <summary>Waits until the sweep has a newer revision than the given one.</summary>
    /// <param name="breaks">Value of <see cref="Breaks"/> when the call started. The call fails if there was a break since then.</param>
    public async Task<Sweep> WaitForChange(string id, ulong revision, int breaks, CancellationToken cancel)
    {
        while (true)
        {
            Task changed;
            lock (_lock)
            {
                if (_breaks != breaks)
                {
                    throw new RpcException(new(StatusCode.Unavailable, "the server goes away"));
                }

                var sweep = Find(id);
                if (sweep.Status.Revision > revision)
                {
                    return sweep;
                }

                changed = _changed.Task;
            }

            await changed.WaitAsync(cancel);
        }
    }

    /// <summary>Returns the caller's role. Refuses a caller who lacks the needed one.</summary>
    public AccessRole Admit(ServerCallContext context, AccessRole needed = AccessRole.Viewer)
    {
        if (Tokens.Count == 0)
        {
            return AccessRole.Operator;
        }

        var token = context.RequestHeaders.GetValue("authorization")?["Bearer ".Length..];
        if (token is null || !Tokens.TryGetValue(token, out var role))
        {
            throw new RpcException(new(StatusCode.Unauthenticated, "unknown token"));
        }

        return role >= needed
            ? role
            : throw new RpcException(new(StatusCode.PermissionDenied, $"{context.Method} requires {needed}"));
    }

    public async ValueTask DisposeAsync()
    {
        await _app!.StopAsync(new CancellationToken(true));
        await _app.DisposeAsync();
    }

    private void WakeWatches()
    {
        _changed.TrySetResult();
        _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
