using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Grpc.Net.Client;

namespace DivCo.Client;

/// <summary>A connection to a cluster. Several threads may share it.</summary>
/// <remarks>
/// A failed call throws an <see cref="RpcException"/>, and a cancelled one an <see cref="OperationCanceledException"/>. Cancelling a call never
/// stops a sweep.
/// </remarks>
public sealed class ClusterClient : IDisposable
{
    /// <summary>The address of a plain <c>divco serve</c> on this machine.</summary>
    internal const string UsualServer = "http://127.0.0.1:7400";

    /// <summary>Time limit for connecting to a server, including the TLS handshake.</summary>
    /// <remarks>That's gRPC's own minimum. On a busy machine, a server's first handshake can take more than five seconds.</remarks>
    internal static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan _outageTimeout = TimeSpan.FromMinutes(5);

    private readonly GrpcChannel _channel;

    /// <summary>Creates a client, which connects at its first call.</summary>
    /// <param name="address">The address of a server, such as <c>https://node:7400</c>.</param>
    /// <param name="credentials">Null for your own server on this machine, or for one that needs no token.</param>
    /// <exception cref="ClientException">The certificate authority can't be read, or a stranger could read the token.</exception>
    public ClusterClient(Uri address, Credentials? credentials = null)
    {
        ArgumentNullException.ThrowIfNull(address);
        credentials ??= Credentials.None;
        Address = address;
        Credentials = credentials;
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
        _channel = GrpcChannel.ForAddress(
            address,
            new GrpcChannelOptions
            {
                HttpHandler = handler,
                DisposeHttpClient = true,
                MaxReceiveMessageSize = SweepLimits.MaxBytes,
            }
        );
        Calls = known
            .Authorize(_channel.CreateCallInvoker(), address)
            .Intercept(new ChangeRetries(pause: TimeSpan.FromSeconds(1)));
    }

    /// <summary>The address of the server.</summary>
    public Uri Address { get; }

    /// <summary>The generated client with all methods for sweeps and trials. Its calls have no deadline unless you give one.</summary>
    public SweepService.SweepServiceClient Sweeps => new(Calls);

    /// <summary>The generated client with all methods for checkpoints and sample pictures.</summary>
    public CheckpointService.CheckpointServiceClient Checkpoints => new(Calls);

    /// <summary>The generated client with all methods for the cluster's devices and users.</summary>
    public ClusterService.ClusterServiceClient Cluster => new(Calls);

    /// <summary>The generated client for uploads and downloads.</summary>
    public TransferService.TransferServiceClient Transfers => new(Calls);

    internal Credentials Credentials { get; }

    internal CallInvoker Calls { get; }

    /// <summary>Creates a client for DIVCO_SERVER, or else for a server on this machine, with DIVCO_TOKEN and DIVCO_CA if they are set.</summary>
    /// <exception cref="ClientException">A variable has an invalid value, or a stranger could read the token.</exception>
    public static ClusterClient FromEnvironment()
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
        return new(address, credentials);
    }

    /// <summary>Starts a sweep. If the id already has this spec, returns that sweep, so it's safe to repeat the call.</summary>
    /// <exception cref="RpcException">The id has another spec, or <see cref="RpcExceptionExtensions.GetFieldViolations"/> has the spec's errors.</exception>
    public Task<Sweep> SubmitAsync(string id, SweepSpec spec, CancellationToken cancellationToken = default) =>
        CallAsync(
            api => api.Sweeps.SubmitAsync(new() { Id = id, Spec = spec }, api.CheckDeadline).ResponseAsync,
            cancellationToken
        );

    /// <summary>Returns a sweep as it is now.</summary>
    /// <param name="withTrials">True to include all its trials.</param>
    public Task<Sweep> GetSweepAsync(
        string id,
        bool withTrials = false,
        CancellationToken cancellationToken = default
    ) => CallAsync(api => api.GetSweepAsync(id, withTrials), cancellationToken);

    /// <summary>Returns all sweeps, without their trials.</summary>
    /// <param name="owner">The name of the user who submitted them. Null for all users.</param>
    /// <param name="states">Null for all states.</param>
    public Task<IReadOnlyList<Sweep>> ListSweepsAsync(
        string? owner = null,
        IEnumerable<State>? states = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(api => api.ListSweepsAsync(owner: owner, states: states), cancellationToken);

    /// <summary>Returns a trial with all its fields.</summary>
    /// <param name="id">Id of the trial, such as <c>photos/0</c>.</param>
    public Task<Trial> GetTrialAsync(string id, CancellationToken cancellationToken = default) =>
        CallAsync(api => api.GetTrialAsync(id), cancellationToken);

    /// <summary>Returns the checkpoints of a trial, oldest first.</summary>
    public Task<IReadOnlyList<Checkpoint>> ListCheckpointsAsync(
        string trialId,
        CancellationToken cancellationToken = default
    ) => CallAsync(api => api.ListCheckpointsAsync(trialId), cancellationToken);

    /// <summary>Returns the devices of the cluster.</summary>
    public Task<ListDevicesResponse> ListDevicesAsync(CancellationToken cancellationToken = default) =>
        CallAsync(api => api.ListDevicesAsync(), cancellationToken);

    /// <summary>Stops a sweep or a trial with a checkpoint. Returns before it has stopped.</summary>
    /// <param name="id">Id of a sweep or a trial.</param>
    public Task<Sweep> StopAsync(string id, CancellationToken cancellationToken = default) =>
        CallAsync(api => api.StopAsync(id), cancellationToken);

    /// <summary>Returns a sweep with all its trials, now and after each change, until it has ended. Reconnects for up to five minutes.</summary>
    /// <exception cref="RpcException">The sweep doesn't exist, its folder was removed or replaced, or no server answered for too long.</exception>
    public async IAsyncEnumerable<Sweep> FollowAsync(
        string id,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        var follower = new SweepFollower(id, () => [Address], Credentials, _outageTimeout, TimeProvider.System);
        var changes = follower.FollowAsync(cancellationToken).GetAsyncEnumerator(cancellationToken);
        await using (changes.ConfigureAwait(false))
        {
            while (await CallAsync(_ => changes.MoveNextAsync().AsTask(), cancellationToken).ConfigureAwait(false))
            {
                yield return changes.Current;
            }
        }
    }

    /// <summary>Downloads the results of a sweep, or a checkpoint. A repeated call continues an interrupted one.</summary>
    /// <param name="id">Id of a sweep, or of a trial for its best checkpoint. Add <c>@last</c> or <c>@STEP</c> for another one that it has kept.</param>
    /// <param name="to">The folder in which a new one appears when all its files are complete.</param>
    /// <exception cref="ClientException">The new folder exists already, or the cluster lacks files that it should have.</exception>
    /// <exception cref="IOException">The folder can't be written, or has a link that leads out of it.</exception>
    public Task<Download> DownloadAsync(string id, string to, CancellationToken cancellationToken = default) =>
        CallAsync(api => DownloadAllAsync(api, id, to, cancellationToken), cancellationToken);

    /// <summary>Downloads what <c>divco export</c> writes for a checkpoint: its generator's weights, <c>model.json</c> and a model card.</summary>
    /// <param name="id">Id of a trial, or of a sweep for its best trial. Add <c>@best</c>, <c>@last</c> or <c>@STEP</c> for a checkpoint that it has kept.</param>
    /// <param name="to">The new folder, which appears when all its files are complete.</param>
    /// <exception cref="RpcException">The folder exists already, or the checkpoint doesn't exist or is that of a loop in Python.</exception>
    /// <exception cref="IOException">The folder can't be written.</exception>
    public Task<Download> ExportAsync(string id, string to, CancellationToken cancellationToken = default) =>
        CallAsync(api => ExportCheckpointAsync(api, id, to, cancellationToken), cancellationToken);

    /// <summary>Closes the connection. Sweeps keep running.</summary>
    public void Dispose() => _channel.Dispose();

    private static async Task<Download> DownloadAllAsync(ClusterApi api, string id, string to, CancellationToken cancel)
    {
        var files = new ClusterFiles(api, cancel);
        var download =
            !SweepId.IsValid(id) && CheckpointAddress.Parse(id) is { } address
                ? await files.DownloadAsync(await ChooseCheckpointAsync(api, address), to)
                : await files.DownloadAsync(id, folder: "", to);
        return download.LeftOut.FirstOrDefault(one => one.Lost) is { } lost
            ? throw new ClientException(StatusCode.DataLoss, $"the download in {download.Path} is incomplete: {lost}")
            : download;
    }

    private static async Task<Download> ExportCheckpointAsync(
        ClusterApi api,
        string id,
        string to,
        CancellationToken cancel
    )
    {
        var address = CheckpointAddress.Parse(id)
            ?? throw new ClientException(
                StatusCode.InvalidArgument,
                $"'{id}' is not a checkpoint; expected SWEEP or SWEEP/INDEX, optionally with @STEP, @best or @last"
            );
        return await new ClusterFiles(api, cancel).ExportAsync(await ChooseCheckpointAsync(api, address), to);
    }

    private static async Task<Checkpoint> ChooseCheckpointAsync(ClusterApi api, CheckpointAddress address)
    {
        var sweep = await api.GetSweepAsync(address.Sweep);
        var trial = $"{address.ChooseTrial(sweep)}";
        return address.Choose(trial, await api.ListCheckpointsAsync(trial), sweep.Spec?.Goal.FirstOrDefault());
    }

    /// <summary>Runs a call on the thread pool, so that it never needs the caller's synchronization context, such as a window's thread.</summary>
    internal async Task<T> CallAsync<T>(Func<ClusterApi, Task<T>> call, CancellationToken cancel)
    {
        try
        {
            var api = new ClusterApi(() => Calls, cancel);
            return await Task.Run(() => call(api), cancel).ConfigureAwait(false);
        }
        catch (RpcException failure) when (failure.StatusCode == StatusCode.Cancelled && cancel.IsCancellationRequested)
        {
            // gRPC's own option for this would also report a missed deadline as a cancellation.
            throw new OperationCanceledException("the call was cancelled", failure, cancel);
        }
    }
}
