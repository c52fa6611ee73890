using System.Security.Cryptography;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Cli.Tests;

/// <summary>Real gRPC server with canned answers, to test the output and exit codes of divco.</summary>
internal sealed class CannedCluster : IAsyncDisposable
{
    private readonly Lock _lock = new();
    private WebApplication? _app;
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Sweep _sweep = Demo();
    private int _breaks;

    public Uri Address { get; private set; } = new("http://127.0.0.1:1");

    /// <summary>Returns the next state of the sweep after a client has seen the current one. Null if the sweep doesn't change.</summary>
    public Func<Sweep, Sweep?> Next { get; set; } = _ => null;

    /// <summary>How many of the next Watch calls break after their first answer.</summary>
    public int BreakWatches;

    /// <summary>Sweeps returned by a list call. If null, only this cluster's sweep is listed.</summary>
    public List<Sweep>? Listed { get; set; }

    public List<string> Calls { get; } = [];

    public List<(FileChunk Header, byte[] Content)> Files { get; } = [];

    public Sweep Sweep
    {
        get
        {
            lock (_lock)
            {
                return _sweep.Clone();
            }
        }
    }

    /// <summary>Number of calls of <see cref="Break"/>.</summary>
    public int Breaks
    {
        get
        {
            lock (_lock)
            {
                return _breaks;
            }
        }
    }

    public static async Task<CannedCluster> StartAsync()
    {
        var cluster = new CannedCluster();
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel =>
            kestrel.Listen(System.Net.IPAddress.Loopback, 0, listen => listen.Protocols = HttpProtocols.Http2)
        );
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(cluster);
        cluster._app = builder.Build();
        cluster._app.MapGrpcService<CannedSweeps>();
        cluster._app.MapGrpcService<CannedCheckpoints>();
        cluster._app.MapGrpcService<CannedDevices>();
        cluster._app.MapGrpcService<CannedTransfers>();
        await cluster._app.StartAsync();
        cluster.Address = new Uri(cluster._app.Urls.Single());
        return cluster;
    }

    public void Change(Func<Sweep, Sweep?> change)
    {
        lock (_lock)
        {
            if (change(_sweep.Clone()) is not { } changed)
            {
                return;
            }

            changed.Status.Revision++;
            _sweep = changed;
            _changed.TrySetResult();
            _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <summary>Breaks all open Watch calls before their next answer.</summary>
    public void Break()
    {
        lock (_lock)
        {
            _breaks++;
            _changed.TrySetResult();
            _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    public static Sweep With(Sweep sweep, State state, int step)
    {
        sweep.Status.State = state;
        sweep.Status.Reason = $"the sweep {state}";
        foreach (var trial in sweep.Status.Trials)
        {
            trial.State = state;
            trial.Step = step;
        }

        return sweep;
    }

    public async ValueTask DisposeAsync()
    {
        await _app!.StopAsync(new CancellationToken(true));
        await _app.DisposeAsync();
    }

    private static Sweep Demo() =>
        new()
        {
            Id = "demo",
            Spec = new SweepSpec
            {
                Name = "demo",
                Trial = new TrialSpec { BatchSize = 32 },
            },
            Status = new SweepStatus
            {
                State = State.Running,
                Reason = "1 of 1 trials running",
                Revision = 3,
                SubmittedAt = Timestamp.FromDateTimeOffset(new(2026, 11, 23, 12, 0, 0, TimeSpan.Zero)),
                Best = "demo/0",
                Results = "/results/demo",
                SubmittedBy = "alice",
                Team = "vision",
                TimeSpent = new TimeSpent
                {
                    Queued = 900,
                    Training = 2700,
                    DeviceSeconds = 5400,
                },
                Trials =
                {
                    new Trial
                    {
                        Id = "demo/0",
                        State = State.Running,
                        Step = 100,
                        Steps = 200,
                        Parameters = { ["tau"] = Value.ForNumber(0.5) },
                        Metrics =
                        {
                            ["loss_d"] = 1.25,
                            ["loss_g"] = double.NaN,
                            ["samples_per_s"] = 64,
                            ["diversity"] = 0.31,
                        },
                        Devices = { "silo-0/cpu0" },
                        Sample = "/results/demo/trials/0/samples/step-000100.png",
                        Checkpoint = new Checkpoint
                        {
                            TrialId = "demo/0",
                            Name = "step-000100-e1",
                            Path = "/results/demo/trials/0/checkpoints/step-000100-e1",
                            Step = 100,
                            Epoch = 1,
                            WeightsSha256 = "aa",
                            StateSha256 = "bb",
                            Metrics = { ["diversity"] = 0.31 },
                        },
                    },
                },
            },
        };

    public void AddFile(string name, byte[] content, string? sha256 = null)
    {
        sha256 ??= Convert.ToHexStringLower(SHA256.HashData(content));
        Files.Add(
            (
                new FileChunk
                {
                    File = name,
                    Size = (ulong)content.Length,
                    Sha256 = sha256,
                },
                content
            )
        );
    }

    /// <summary>Waits until the sweep has a newer revision than the given one.</summary>
    /// <param name="breaks">Value of <see cref="Breaks"/> when the call started. The call fails if there was a break since then.</param>
    public async Task<Sweep> AfterAsync(ulong revision, int breaks, CancellationToken cancel)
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

                if (_sweep.Status.Revision > revision)
                {
                    return _sweep.Clone();
                }

                changed = _changed.Task;
            }

            await changed.WaitAsync(cancel);
        }
    }

    public Sweep Find(string id) =>
        id.Split('/')[0] == Sweep.Id
            ? Sweep
            : throw new RpcException(new(StatusCode.NotFound, $"there is no sweep {id}"));
}
