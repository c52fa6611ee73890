using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Protocol;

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
    public async Task<IReadOnlyList<Sweep>> ListSweeps(
        List<string>? warnings = null,
        string? owner = null,
        IEnumerable<State>? states = null,
        bool withSizes = false
    )
    {
        List<Sweep> sweeps = [];
        var request = new ListSweepsRequest
        {
            SubmittedBy = owner ?? "",
            States = { states ?? [] },
            WithSizes = withSizes,
        };
        var pages = 0;
        do
        {
            var answer = await Sweeps.ListAsync(request, Deadline);
            sweeps.AddRange(answer.Sweeps);
            warnings?.AddRange(answer.Warnings);
            request.PageToken = answer.NextPageToken;
        } while (request.PageToken != "" && ++pages < MaxPages);

        return sweeps;
    }

    public async Task<Sweep> GetSweep(string id, bool withTrials = false)
    {
        if (!withTrials)
        {
            return await Sweeps.GetAsync(new() { Id = id }, Deadline);
        }

        var sweep = new Sweep();
        using var call = Sweeps.GetWhole(new() { Id = id }, Deadline);
        while (await call.ResponseStream.MoveNext(cancel))
        {
            sweep.MergeFrom(call.ResponseStream.Current);
        }

        return sweep;
    }

    public async Task<Trial> GetTrial(string id) => await Sweeps.GetTrialAsync(new() { Id = id }, Deadline);

    /// <summary>Returns the checkpoints of a trial, oldest first.</summary>
    public async Task<IReadOnlyList<Checkpoint>> ListCheckpoints(string trial) =>
        (await Checkpoints.ListAsync(new() { TrialId = trial }, Deadline)).Checkpoints;

    public async Task<ListDevicesResponse> ListDevices() => await Cluster.ListDevicesAsync(new(), Deadline);

    public async Task<SetCordonResponse> SetCordon(SetCordonRequest request) =>
        await Cluster.SetCordonAsync(request, Deadline);

    /// <summary>Stops a sweep or a trial with a checkpoint. Returns before it has stopped.</summary>
    /// <param name="id">Id of a sweep or a trial.</param>
    public async Task<Sweep> Stop(string id) => await Sweeps.StopAsync(new() { Id = id }, Deadline);

    private CallOptions Within(TimeSpan timeout) =>
        new(deadline: TimeProvider.System.GetUtcNow().UtcDateTime + timeout, cancellationToken: cancel);
}
