using System.Text.Json;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.EndToEnd.Tests;

/// <summary>A named server process. Tests can kill and restart it.</summary>
internal sealed class Server(Scenario scenario, string name, int devices, NetworkNode? node, string[] options)
    : IDisposable
{
    /// <summary>Time limit for a clean shutdown, with some extra seconds for a busy machine.</summary>
    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(30);

    private DivcoProcess? _process;
    private GrpcChannel? _channel;
    private bool _paused;

    public string Name => name;

    /// <summary>Current process of the server. Each start creates a new one.</summary>
    public DivcoProcess Process => _process ?? throw new InvalidOperationException($"Server {name} was not started.");

    public Uri Address { get; private set; } = new("http://127.0.0.1");

    /// <summary>Address for health checks and metrics.</summary>
    public Uri Admin { get; private set; } = new("http://127.0.0.1");

    /// <summary>Address of the gradient exchange. Null if the server has none.</summary>
    public Uri? Exchange { get; private set; }

    /// <summary>Node of a test network. Null if the server uses this machine's network.</summary>
    public NetworkNode? Node => node;

    /// <summary>False for a server that is only a silo.</summary>
    public bool HasApi { get; private set; } = true;

    /// <summary>Sends calls to the API with the identity of the scenario's clients.</summary>
    public CallInvoker Calls =>
        scenario.Identity?.Authorize(Channel.CreateCallInvoker()) ?? Channel.CreateCallInvoker();

    /// <summary>True if the server can answer calls now.</summary>
    public bool IsServing =>
        _channel is not null && HasApi && !Process.HasExited && !_paused && node?.IsIsolated != true;

    public GrpcChannel Channel => _channel ?? throw new InvalidOperationException($"Server {name} does not serve.");

    /// <summary>True if the current process has been ready.</summary>
    public bool HasStarted => File.Exists(ReadyFile);

    private string ReadyFile => Path.Combine(scenario.Folder, $"{name}.ready");

    /// <summary>Starts the process on free ports and waits until it's ready.</summary>
    /// <param name="kill">Point at which the server kills itself, such as <c>device=north/cpu0,update=7,phase=before_send</c>.</param>
    public Task Start(string? kill = null)
    {
        Begin(kill: kill);
        return IsReady();
    }

    /// <summary>Starts the process, but doesn't wait until it's ready.</summary>
    /// <param name="isAtSameAddress">True to use the same ports as the last time, so that clients find the server before it's ready.</param>
    public void Begin(bool isAtSameAddress = false, string? kill = null)
    {
        var (api, admin) = isAtSameAddress ? (Address.Port, Admin.Port) : (0, 0);
        (string Option, int Number)[] ports =
        [
            ("--api-port", api),
            ("--exchange-port", 0),
            ("--silo-port", 0),
            ("--gateway-port", 0),
            ("--admin-port", admin),
        ];
        File.Delete(ReadyFile);
        string[] place = node is null ? [] : ["--listen", node.Address, "--insecure"];
        string[] command = [.. scenario.ServerLauncher, Installation.Divco];
        _process = scenario.Start(
            name,
            command[0],
            [
                .. command[1..],
                .. Installation.Serve,
                "--name",
                name,
                .. scenario.ServersFindRecords ? (string[])[] : ["--records", scenario.Data],
                "--results",
                scenario.Results,
                .. options.Contains("--devices") ? (string[])[] : ["--devices", $"cpu:{devices}"],
                .. ports
                    .Where(port => !options.Contains(port.Option))
                    .SelectMany(port => new[] { port.Option, $"{port.Number}" }),
                "--ready-file",
                ReadyFile,
                .. place,
                .. options,
            ],
            node,
            kill is null ? [] : [new("DIVCO_FAULT_KILL", kill)]
        );
    }

    /// <summary>Waits until the process is ready, and connects to it.</summary>
    public async Task IsReady()
    {
        await Deadline.Until(
            $"server {name} to be ready",
            () => HasStarted || (Process.HasExited ? throw new InvalidOperationException($"{Process}") : false),
            instead: Process.ToString
        );
        var ready = JsonSerializer.Deserialize<JsonElement>(
            await File.ReadAllTextAsync(ReadyFile, TestContext.Current.CancellationToken)
        );
        HasApi = ready.GetProperty("api").ValueKind != JsonValueKind.Null;
        Exchange = ready.GetProperty("exchange").GetString() is { } exchange ? new Uri(exchange) : null;
        Admin = new Uri(ready.GetProperty("admin").GetString()!);
        _channel?.Dispose();
        if (HasApi)
        {
            Address = new Uri(ready.GetProperty("api").GetString()!);
            _channel = scenario.Identity?.Open(Address)
                ?? GrpcChannel.ForAddress(
                    Address,
                    new GrpcChannelOptions
                    {
                        HttpHandler = new KeyBearer(LocalKey.Find(Address)),
                        DisposeHttpClient = true,
                    }
                );
        }
    }

    public Task Kill() => Process.Kill();

    /// <summary>Sends SIGTERM and waits for a clean exit.</summary>
    public async Task Stop()
    {
        Process.Send(Signal.Terminate);
        var exitCode = await Process.WaitForExit(_grace);
        Assert.True(exitCode == 0, $"{Process}");
    }

    /// <summary>Suspends the process with SIGSTOP. Its connections stay open.</summary>
    public void Pause()
    {
        _paused = true;
        Process.Send(Signal.Stop);
    }

    public void Resume()
    {
        Process.Send(Signal.Continue);
        _paused = false;
    }

    public void Dispose() => _channel?.Dispose();
}

/// <summary>
/// HTTP handler that adds the server's key to every call, as <c>divco</c> does. Only the user who runs the server can read that key.
/// </summary>
internal sealed class KeyBearer(string? key) : DelegatingHandler(new SocketsHttpHandler())
{
    protected override Task<HttpResponseMessage> SendAsync(
        HttpRequestMessage request,
        CancellationToken cancellationToken
    )
    {
        if (key is not null)
        {
            request.Headers.TryAddWithoutValidation("authorization", $"Bearer {key}");
        }

        return base.SendAsync(request, cancellationToken);
    }
}
