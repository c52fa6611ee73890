using System.Runtime.CompilerServices;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Grpc.Net.Client;

namespace DivCo.Client;

/// <summary>A connection to a cluster. Its failed calls throw an <see cref="RpcException"/>, which <see cref="RpcFailure"/> explains.</summary>
public sealed class ClusterClient : ClusterApi, IDisposable
{
    /// <summary>The address of a plain <c>divco serve</c> on this machine.</summary>
    public const string UsualServer = "http://127.0.0.1:7400";

    /// <summary>Time limit for connecting to a server, including the TLS handshake.</summary>
    /// <remarks>That's gRPC's own minimum. On a busy machine, a server's first handshake can take more than five seconds.</remarks>
    public static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan _outageTimeout = TimeSpan.FromMinutes(5);

    private readonly GrpcChannel _channel;

    private ClusterClient(CallInvoker calls, GrpcChannel channel, CancellationToken cancel)
        : base(() => calls, cancel) => _channel = channel;

    public required Uri Address { get; init; }

    public required Credentials Credentials { get; init; }

    /// <summary>Connects to DIVCO_SERVER, or else to a server on this machine, with DIVCO_TOKEN and DIVCO_CA if they are set.</summary>
    /// <inheritdoc cref="Connect"/>
    public static ClusterClient FromEnvironment(CancellationToken cancel = default)
    {
        var server = Environment.GetEnvironmentVariable("DIVCO_SERVER") is { Length: > 0 } named ? named : UsualServer;
        if (!Uri.TryCreate(server, UriKind.Absolute, out var address) || address.Scheme is not ("http" or "https"))
        {
            throw new ClientException(
                StatusCode.InvalidArgument,
                $"DIVCO_SERVER: expected an address such as https://node:7400, found '{server}'"
            );
        }

        var credentials = new Credentials(
            Environment.GetEnvironmentVariable("DIVCO_CA"),
            Environment.GetEnvironmentVariable("DIVCO_TOKEN")
        );
        return Connect(address, credentials, cancel);
    }

    /// <summary>Creates a client, which connects at its first call.</summary>
    /// <param name="cancel">Ends all calls of this client.</param>
    /// <exception cref="ClientException">The certificate authority can't be read, or a stranger could read the token.</exception>
    public static ClusterClient Connect(Uri address, Credentials credentials, CancellationToken cancel = default)
    {
        var known = credentials.For(address);
        var handler = new SocketsHttpHandler
        {
            ConnectTimeout = ConnectTimeout,
            // Send pings, so that a call fails within 10 s if the server is frozen or its machine is down. Otherwise, 'divco watch' would wait forever.
            KeepAlivePingDelay = TimeSpan.FromSeconds(5),
            KeepAlivePingTimeout = TimeSpan.FromSeconds(5),
            KeepAlivePingPolicy = HttpKeepAlivePingPolicy.WithActiveRequests,
            UseProxy = false,
            EnableMultipleHttp2Connections = true, // each open page of 'divco board' has a stream
        };
        handler.SslOptions = credentials.CreateTlsOptions() ?? handler.SslOptions;
        var channel = GrpcChannel.ForAddress(
            address,
            new GrpcChannelOptions
            {
                HttpHandler = handler,
                DisposeHttpClient = true,
                MaxReceiveMessageSize = SweepLimits.MaxBytes,
            }
        );
        var calls = known
            .Authorize(channel.CreateCallInvoker(), address)
            .Intercept(new ChangeRetries(pause: TimeSpan.FromSeconds(1)));
        return new(calls, channel, cancel) { Address = address, Credentials = credentials };
    }

    /// <summary>Starts a sweep. If the id already has this spec, returns that sweep, so it's safe to repeat the call.</summary>
    /// <exception cref="RpcException">The id has another spec, or <see cref="RpcFailure.ListViolations"/> has the spec's errors.</exception>
    public async Task<Sweep> Submit(string id, SweepSpec spec) =>
        await Sweeps.SubmitAsync(new() { Id = id, Spec = spec }, CheckDeadline);

    /// <summary>Returns a sweep with all its trials, now and after each change, until it has ended. Reconnects for up to five minutes.</summary>
    /// <param name="cancel">Ends the following, but not the sweep.</param>
    /// <inheritdoc cref="SweepFollower.FollowAsync" path="/exception"/>
    public async IAsyncEnumerable<Sweep> Follow(string id, [EnumeratorCancellation] CancellationToken cancel = default)
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancel, Cancellation);
        var follower = new SweepFollower(id, () => [Address], Credentials, _outageTimeout, TimeProvider.System);
        await foreach (var sweep in follower.FollowAsync(either.Token))
        {
            yield return sweep;
        }
    }

    /// <summary>Downloads the results of a sweep, or the last checkpoint of a trial. A repeated call continues an interrupted one.</summary>
    /// <param name="id">Id of a sweep or a trial.</param>
    /// <param name="to">The folder in which a new one appears when all its files are complete.</param>
    /// <exception cref="ClientException">The new folder exists already, or the cluster lacks files that it should have.</exception>
    public async Task<Download> Download(string id, string to)
    {
        var files = new ClusterFiles(this, Cancellation);
        var download = TrialId.TryParse(id, out _)
            ? await files.DownloadAsync(await GetLastCheckpoint(id), to)
            : await files.DownloadAsync(id, folder: "", to);
        return download.LeftOut.FirstOrDefault(one => one.Lost) is { } lost
            ? throw new ClientException(StatusCode.DataLoss, $"the download in {download.Path} is incomplete: {lost}")
            : download;
    }

    public void Dispose() => _channel.Dispose();

    private async Task<Checkpoint> GetLastCheckpoint(string trial) =>
        (await ListCheckpoints(trial)).LastOrDefault()
        ?? throw new ClientException(
            StatusCode.NotFound,
            $"{trial} has no checkpoint: it hasn't saved one yet, or they were deleted"
        );
}
