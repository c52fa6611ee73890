using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Cli.Connection;

/// <summary>A connection to one of a cluster's servers. If no server is running, it can also answer calls from a results folder.</summary>
internal sealed class ClusterConnection : ClusterApi, IDisposable
{
    /// <summary>Time limit for connecting to a server, including the TLS handshake.</summary>
    public static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(5);

    private readonly GrpcChannel? _channel;

    private ClusterConnection(CallInvoker calls, GrpcChannel? channel, CancellationToken cancel)
        : base(() => calls, cancel) => _channel = channel;

    /// <summary>The server's address. For a folder, that of the server that isn't used, for messages.</summary>
    public required Uri Address { get; init; }

    public Credentials Credentials { get; private init; } = Credentials.None;

    /// <summary>The results folder that the answers come from. Null if they come from a server.</summary>
    public string? Folder { get; private init; }

    /// <summary>The reader of <see cref="Folder"/>. Null if the answers come from a server.</summary>
    public ResultsReader? Reader { get; private init; }

    public static ClusterConnection ToServer(Uri address, Credentials credentials, CancellationToken cancel)
    {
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
        var calls = credentials.For(address).Authorize(channel.CreateCallInvoker(), address);
        return new(calls, channel, cancel) { Address = address, Credentials = credentials };
    }

    public static ClusterConnection ToFolder(string folder, Uri address, CancellationToken cancel)
    {
        var reader = new ResultsReader(folder);
        return new(reader, channel: null, cancel)
        {
            Address = address,
            Folder = folder,
            Reader = reader,
        };
    }

    /// <summary>Returns a sweep with all its trials, and the trial that the id names. That's null for the id of a sweep.</summary>
    /// <exception cref="CommandException">The sweep has no such trial.</exception>
    public async Task<(Sweep Sweep, Trial? Trial)> GetSweepOrTrial(string id)
    {
        var isTrial = TrialId.TryParse(id, out var named);
        var sweep = await GetSweep(isTrial ? named.Sweep : id, withTrials: true);
        var trial = sweep.Status.Trials.FirstOrDefault(one => one.Id == id);
        return isTrial && trial is null
            ? throw new CommandException(ExitCode.NotFound, $"{named.Sweep} has no trial {named.Index} yet")
            : (sweep, trial);
    }

    public void Dispose() => _channel?.Dispose();
}
