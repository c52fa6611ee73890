using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>Finds sweeps by their ids: at their coordinators, or in the folders that other runs are training. It refuses to change the latter.</summary>
internal sealed class SweepDirectory(IGrainFactory grains, ServerOptions options)
{
    /// <summary>Null unless this server belongs to a <c>divco run</c>.</summary>
    private readonly RunFolder? _run = options.Settings.Run is { } path ? new(path) : null;

    public ClusterApi FromFolder => new(() => new ResultsReader(options.Results), CancellationToken.None);

    public static TrialId ParseTrialId(string id) =>
        TrialId.TryParse(id, out var trial) ? trial : throw ApiErrors.NotFound(id);

    public static string RequireValidId(string id) => SweepId.IsValid(id) ? id : throw ApiErrors.NotFound(id);

    public ICoordinatorGrain GetCoordinator(string id) => grains.GetGrain<ICoordinatorGrain>(id);

    public async Task<Sweep> Get(string id) =>
        SweepAnswers.Summarize(await Find(id, withTrials: false) ?? throw await ExplainMissing(id));

    public async Task<Sweep?> Find(string id, bool withTrials, ulong changedAfter = 0) =>
        IsInOtherRun(id)
            ? await FromFolder.GetSweepAsync(id, withTrials)
            : await GetCoordinator(id).Get(withTrials, changedAfter);

    public async Task<ListedSweep> GetForList(string id)
    {
        var folder = options.GetSweepFolder(id);
        string? fault;
        try
        {
            if (await Find(id, withTrials: false) is { } sweep)
            {
                return new(sweep);
            }

            fault = await Task.Run(() => DecisionFile.FindFault(folder));
        }
        catch (Exception e) when (!IsOutage(e))
        {
            fault = e.GetBaseException().Message;
        }

        return fault is null ? new(Sweep: null) : await ListedSweep.CreateUnreadable(folder, fault);

        static bool IsOutage(Exception e) =>
            e.GetBaseException() is OrleansException or TimeoutException or System.Net.Sockets.SocketException
            || RedisOutage.FindCause(e) is not null;
    }

    public async Task<Trial> FindTrial(TrialId id) =>
        await GetCoordinator(id.Sweep).Trial(id.Index) ?? throw ApiErrors.NotFound(id.ToString());

    /// <summary>Returns a sweep, without its trials, if the caller may change it.</summary>
    public async Task<Sweep> GetForChange(string id, ServerCallContext context)
    {
        RefuseIfInOtherRun(id);
        if (await GetCoordinator(id).IsTrainedElsewhere())
        {
            throw RefuseForOtherCluster(id);
        }

        var sweep = await Get(id);
        SweepCaller.RequireMayChange(sweep, context);
        return sweep;
    }

    /// <summary>Changes a sweep if the caller submitted it or is an operator. All changes of existing sweeps go through this method.</summary>
    public async Task<SweepChange> Change(
        string id,
        ServerCallContext context,
        Func<ICoordinatorGrain, int?, Task<SweepChange>> change
    )
    {
        var (sweep, trial) = TrialId.TryParse(id, out var trialId)
            ? (trialId.Sweep, trialId.Index)
            : (RequireValidId(id), (int?)null);
        RefuseOutsideRun(sweep);
        await GetForChange(sweep, context);
        var result = await change(GetCoordinator(sweep), trial);
        return result switch
        {
            { Refusal: { } refusal } => throw ApiErrors.Refused(refusal),
            { Sweep: null } => throw ApiErrors.NotFound(id),
            _ => result,
        };
    }

    public async Task<SweepChange> DeleteUnreadable(Sweep sweep, ServerCallContext context)
    {
        RefuseOutsideRun(sweep.Id);
        SweepCaller.RequireMayChange(sweep, context);
        if (!sweep.Status.State.HasEnded() || FindOtherRun(sweep.Id) is not null)
        {
            throw ApiErrors.Refused($"another cluster or run is training {sweep.Id}; stop it there first");
        }

        var change = await GetCoordinator(sweep.Id).Delete();
        return change.Refusal is { } refusal ? throw ApiErrors.Refused(refusal) : change;
    }

    /// <summary>Returns the error for a sweep that the cluster doesn't know. Its folder may exist, but have a malformed record.</summary>
    public async Task<RpcException> ExplainMissing(string id) =>
        await Task.Run(() => DecisionFile.FindFault(options.GetSweepFolder(id))) is { } fault
            ? new RpcException(new Grpc.Core.Status(StatusCode.NotFound, $"the sweep '{id}' can't be read: {fault}"))
            : ApiErrors.NotFound(id);

    /// <summary>Returns true if only the files of another run show a sweep as it is. A coordinator without its record would show it as stopped.</summary>
    public bool IsInOtherRun(string id) =>
        FindOtherRun(id) is not null && File.Exists(options.GetSweepFolder(id).Summary);

    public void RefuseOutsideRun(string id)
    {
        if (_run?.ReadNote() is { } note && note.Sweep != id)
        {
            throw ApiErrors.Refused(
                $"this server belongs to a divco run, and only trains its sweep {note.Sweep}; for {id}, use another command without --server"
            );
        }
    }

    public void RefuseIfInOtherRun(string id)
    {
        if (FindOtherRun(id) is { } holder)
        {
            throw ApiErrors.Refused(holder.DescribeRefusal());
        }
    }

    public RpcException RefuseForOtherCluster(string id) =>
        ApiErrors.Refused(
            $"another cluster is training {id} in {options.Results}; use that cluster, or stop the sweep there first"
        );

    private RunNote? FindOtherRun(string id) => RunFolder.FindHolder(options.GetSweepFolder(id), except: _run?.Name);
}
