using DivCo.Api.V1;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Playwright;

namespace DivCo.Board.Tests;

/// <summary>
/// A cluster with three sweeps, one of them failed, and a board that shows this cluster. Each test gets its own cluster and board, so it doesn't see
/// the changes of other tests. Only the browser is shared.
/// </summary>
[Trait("speed", "slow")]
public abstract class BoardInBrowser(Chromium browser) : IAsyncLifetime
{
    private WebApplication? _board;
    private GrpcChannel? _channel;

    internal FakeCluster Cluster { get; private set; } = null!;

    internal Sessions Sessions { get; } = new(new TicketsInMemory(TimeProvider.System));

    protected string Address { get; private set; } = "";

    public async ValueTask InitializeAsync()
    {
        Cluster = await FakeCluster.Start();
        Cluster.Picture = ReadPicture;
        Cluster.Add(FakeSweep.Create("fashion-tau", 60));
        Cluster.Add(FakeSweep.Create("first", 1, running: 0));
        Cluster.Add(FakeSweep.Failed("photos"));
        Cluster.Devices.AddRange(
            Enumerable
                .Range(0, 8)
                .Select(i => new Device
                {
                    Id = $"worker-{i / 4}/cpu{i % 4}",
                    Silo = $"worker-{i / 4}",
                    Node = $"rack-{i / 4}",
                    Group = "default",
                    Owner = i % 4 < 2 ? "alice" : "",
                    HardwareClass = "cpu avx2, libtorch 2.10.0",
                    TrialId = i % 4 < 2 ? $"fashion-tau/{56 + (i % 4)}" : "",
                })
        );
        Cluster.Queue.Add(
            new()
            {
                TrialId = "fashion-tau/59",
                Place = 1,
                Owner = "alice",
                WaitedSeconds = 200,
                Reason = "waiting for 8 devices; fashion-tau/56 comes first, because it was queued earlier",
            }
        );
        (_board, _channel) = await Serve(Cluster.Address, Sessions);
        Address = _board.Urls.Single();
    }

    public async ValueTask DisposeAsync()
    {
        await _board!.DisposeAsync();
        _channel!.Dispose();
        await Cluster.DisposeAsync();
        GC.SuppressFinalize(this);
    }

    internal static async Task<(WebApplication Board, GrpcChannel Channel)> Serve(Uri api, Sessions? sessions = null)
    {
        var channel = GrpcChannel.ForAddress(api, new() { MaxReceiveMessageSize = 64 << 20 });
        return (await Serve(channel.CreateCallInvoker(), sessions), channel);
    }

    internal static async Task<WebApplication> Serve(CallInvoker calls, Sessions? sessions, string folder = "")
    {
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel => kestrel.Listen(System.Net.IPAddress.Loopback, 0));
        var board = builder.Build();
        board.MapBoard(
            call => Login.AsUser(call, calls),
            sessions ?? new(new TicketsInMemory(TimeProvider.System)),
            new()
            {
                Folder = folder,
                AllowedHosts = "node7,*.notebooks.example",
                HasTokens = folder == "",
            }
        );
        await board.StartAsync();
        return board;
    }

    /// <summary>Opens a page in a browser without a session.</summary>
    /// <param name="board">Address of the board. Null for the board of this test.</param>
    internal Task<OpenPage> Open(
        string path,
        int width = 1280,
        ColorScheme theme = ColorScheme.Light,
        string? board = null
    ) => browser.Open(path, board ?? Address, width, theme);

    /// <summary>Opens a page on a phone with a touchscreen.</summary>
    internal Task<OpenPage> OpenOnPhone(string path) => browser.Open(path, Address, width: 390, hasTouch: true);

    /// <summary>Adds a search over one setting whose trials have succeeded. Its goal is to minimize <c>error</c>.</summary>
    internal void AddSearch(string id, string setting, Value[] values, Action<Sweep>? change = null)
    {
        var sweep = FakeSweep.Create(id, values.Length, running: 0);
        sweep.Spec.Goal[0] = new() { Name = "error", Direction = "minimize" };
        sweep.Spec.Parameters.Clear();
        sweep.Spec.Parameters[setting] = new() { Values = { values } };
        foreach (var (index, trial) in sweep.Status.Trials.Index())
        {
            trial.State = State.Succeeded;
            trial.Step = trial.Steps;
            trial.Value = 0.1 * (index + 1);
            trial.Parameters.Clear();
            trial.Parameters[setting] = values[index];
            trial.Metrics.Clear();
        }

        change?.Invoke(sweep);
        Cluster.Add(sweep);
    }

    /// <summary>The pictures of the sweep "first" have fewer rows than those of other sweeps. None has a layout; see <see cref="RowTests"/>.</summary>
    internal static FileChunk ReadPicture(DownloadSampleRequest request)
    {
        if (request.Part == SamplePart.Rows)
        {
            return new FileChunk { Data = ByteString.CopyFromUtf8("[]") };
        }

        var name = request.TrialId.StartsWith("first/", StringComparison.Ordinal) ? "pairs.png" : "samples.png";
        var picture = File.ReadAllBytes(Path.Combine(AppContext.BaseDirectory, name));
        return new FileChunk { File = request.Name, Data = ByteString.CopyFrom(picture) };
    }
}
