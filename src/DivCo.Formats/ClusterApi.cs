using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Formats;

/// <summary>A client of the cluster's API, for one command or one request of a browser.</summary>
/// <param name="calls">Returns the invoker for a call. It runs at each call, and never before the first.</param>
/// <param name="cancel">Ends all calls.</param>
public class ClusterApi(Func<CallInvoker> calls, CancellationToken cancel)
{
    private const int MaxPages = 1000;

    public CallInvoker Calls => calls();

    public SweepService.SweepServiceClient Sweeps => new(Calls);

    public CheckpointService.CheckpointServiceClient Checkpoints => new(Calls);

    public ClusterService.ClusterServiceClient Cluster => new(Calls);

    public TransferService.TransferServiceClient Transfers => new(Calls);

    /// <summary>Options for a call that must finish within 30 s.</summary>
    public CallOptions Deadline => Within(TimeSpan.FromSeconds(30));

    /// <summary>Options for a call that adds trials. The server checks their images before it answers.</summary>
    public CallOptions CheckDeadline => Within(TimeSpan.FromMinutes(2));

    protected CancellationToken Cancellation => cancel;

    /// <summary>Returns all sweeps, without their trials.</summary>
    /// <param name="warnings">Receives the warnings about sweeps that can't be listed.</param>
    /// <param name="owner">The name of the user who submitted them. Null for all users.</param>
    /// <param name="states">Null for all states.</param>
    /// <param name="withSizes">True to add the space that each takes on disk.</param>
    /// <param name="cancellationToken">Ends only this call.</param>
    public Task<IReadOnlyList<Sweep>> ListSweepsAsync(
        List<string>? warnings = null,
        string? owner = null,
        IEnumerable<State>? states = null,
        bool withSizes = false,
        CancellationToken cancellationToken = default
    )
    {
        var request = new ListSweepsRequest
        {
            SubmittedBy = owner ?? "",
            States = { states ?? [] },
            WithSizes = withSizes,
        };
        return ListAllPagesAsync(request, warnings, cancellationToken);
    }

    /// <summary>Like <see cref="ListSweepsAsync"/>, for any request.</summary>
    public async Task<IReadOnlyList<Sweep>> ListAllPagesAsync(
        ListSweepsRequest first,
        List<string>? warnings = null,
        CancellationToken cancellationToken = default
    )
    {
        List<Sweep> sweeps = [];
        var request = first.Clone();
        var pages = 0;
        do
        {
            var answer = await CallAsync(async options => await Sweeps.ListAsync(request, options), cancellationToken);
            sweeps.AddRange(answer.Sweeps);
            warnings?.AddRange(answer.Warnings);
            request.PageToken = answer.NextPageToken;
        } while (request.PageToken != "" && ++pages < MaxPages);

        return sweeps;
    }

    public Task<Sweep> GetSweepAsync(
        string id,
        bool withTrials = false,
        CancellationToken cancellationToken = default
    ) =>
        CallAsync(
            async options =>
                withTrials ? await GetWholeAsync(id, options) : await Sweeps.GetAsync(new() { Id = id }, options),
            cancellationToken
        );

    public Task<Trial> GetTrialAsync(string id, CancellationToken cancellationToken = default) =>
        CallAsync(async options => await Sweeps.GetTrialAsync(new() { Id = id }, options), cancellationToken);

    /// <summary>Returns the checkpoints of a trial, oldest first.</summary>
    public Task<IReadOnlyList<Checkpoint>> ListCheckpointsAsync(
        string trial,
        CancellationToken cancellationToken = default
    ) =>
        CallAsync<IReadOnlyList<Checkpoint>>(
            async options => (await Checkpoints.ListAsync(new() { TrialId = trial }, options)).Checkpoints,
            cancellationToken
        );

    public Task<ListDevicesResponse> ListDevicesAsync(CancellationToken cancellationToken = default) =>
        CallAsync(async options => await Cluster.ListDevicesAsync(new(), options), cancellationToken);

    /// <summary>Stops a sweep or a trial with a checkpoint. Returns before it has stopped.</summary>
    /// <param name="id">Id of a sweep or a trial.</param>
    /// <param name="cancellationToken">Ends only this call.</param>
    public Task<Sweep> StopAsync(string id, CancellationToken cancellationToken = default) =>
        CallAsync(async options => await Sweeps.StopAsync(new() { Id = id }, options), cancellationToken);

    private async Task<Sweep> GetWholeAsync(string id, CallOptions options)
    {
        var sweep = new Sweep();
        using var call = Sweeps.GetWhole(new() { Id = id }, options);
        while (await call.ResponseStream.MoveNext(options.CancellationToken))
        {
            sweep.MergeFrom(call.ResponseStream.Current);
        }

        return sweep;
    }

    private async Task<T> CallAsync<T>(Func<CallOptions, Task<T>> call, CancellationToken cancellationToken)
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancel, cancellationToken);
        return await call(Deadline.WithCancellationToken(either.Token));
    }

    private CallOptions Within(TimeSpan timeout) =>
        new(deadline: TimeProvider.System.GetUtcNow().UtcDateTime + timeout, cancellationToken: cancel);
}
