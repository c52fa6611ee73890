using DivCo.Cluster.Results;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Cli.Connection;

/// <summary>A connection to one of a cluster's servers. If no server is running, it can also answer calls from a results folder.</summary>
internal sealed class ClusterConnection : IDisposable
{
    private static readonly TimeSpan _callTimeout = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Time limit for a call that sends a sweep. It's long, because the server checks the sweep's images and networks before it answers.
    /// </summary>
    private static readonly TimeSpan _checkTimeout = TimeSpan.FromMinutes(2);

    /// <summary>Time limit for connecting to a server, including the TLS handshake.</summary>
    public static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);

    private readonly GrpcChannel? _channel;

    public ClusterConnection(Uri address, Credentials credentials)
    {
        (Address, Credentials) = (address, credentials);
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
        _channel = GrpcChannel.ForAddress(
            address,
            new GrpcChannelOptions
            {
                HttpHandler = handler,
                DisposeHttpClient = true,
                MaxReceiveMessageSize = SweepLimits.MaxBytes,
            }
        );
        Calls = credentials.For(address).Authorize(_channel.CreateCallInvoker(), address);
    }

    /// <summary>Answers calls from a results folder.</summary>
    /// <param name="address">Address of the server that isn't used. It's only used in messages.</param>
    public ClusterConnection(string folder, Uri address)
    {
        (Address, Folder) = (address, folder);
        Calls = new ResultsReader(folder);
    }

    public Uri Address { get; }

    public Credentials Credentials { get; } = Credentials.None;

    /// <summary>The results folder that the answers come from. Null if they come from a server.</summary>
    public string? Folder { get; }

    public bool IsFolder => Folder is not null;

    public CallInvoker Calls { get; }

    public SweepService.SweepServiceClient Sweeps => new(Calls);

    public CheckpointService.CheckpointServiceClient Checkpoints => new(Calls);

    public ClusterService.ClusterServiceClient Cluster => new(Calls);

    public TransferService.TransferServiceClient Transfers => new(Calls);

    /// <summary>Returns options for a call that must finish within 30 s.</summary>
    public static CallOptions WithDeadline(CancellationToken cancel) => WithDeadline(_callTimeout, cancel);

    /// <summary>Returns options for a call that sends a sweep, which must finish within two minutes.</summary>
    public static CallOptions WithCheckDeadline(CancellationToken cancel) => WithDeadline(_checkTimeout, cancel);

    private static CallOptions WithDeadline(TimeSpan timeout, CancellationToken cancel) =>
        new(deadline: TimeProvider.System.GetUtcNow().UtcDateTime + timeout, cancellationToken: cancel);

    /// <summary>Returns all sweeps, without their trials.</summary>
    public async Task<IReadOnlyList<Sweep>> ListSweepsAsync(CancellationToken cancel)
    {
        const int MaxPages = 1000;
        var sweeps = new List<Sweep>();
        var request = new ListSweepsRequest();
        for (var page = 0; page < MaxPages; page++)
        {
            var answer = await Sweeps.ListAsync(request, WithDeadline(cancel));
            sweeps.AddRange(answer.Sweeps);
            if (answer.NextPageToken.Length == 0)
            {
                break;
            }

            request.PageToken = answer.NextPageToken;
        }

        return sweeps;
    }

    public void Dispose() => _channel?.Dispose();
}
