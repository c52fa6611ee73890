using System.Security.Cryptography;
using DivCo.Cluster.Commands;
using DivCo.Cluster.Options;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.Rules;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service for sweeps. Its methods check the request, call a grain and return the answer.</summary>
internal sealed class SweepService(
    IGrainFactory grains,
    ServerOptions options,
    TimeProvider time,
    IHostApplicationLifetime lifetime
) : Protocol.V1.SweepService.SweepServiceBase
{
    /// <summary>The maximum number of data set variants that are checked before a sweep begins.</summary>
    private const int MaxDatasets = 10_000;

    private static readonly TimeSpan _watchPeriod = TimeSpan.FromMilliseconds(250);

    /// <summary>Time limit for checking the data and the networks of a sweep. Clients wait longer than this for an answer.</summary>
    private static readonly TimeSpan _checkTimeout = TimeSpan.FromSeconds(20);

    public override async Task<Sweep> Submit(SubmitRequest request, ServerCallContext context)
    {
        var spec = SweepDefaults.Apply(request.Spec ?? new SweepSpec());
        var violations = SweepSpecRules.Check(spec);
        if (request.Id != "" && !SweepId.IsValid(request.Id))
        {
            violations =
            [
                .. violations,
                new Violation("id", $"'{request.Id}' is not a sweep id; expected {SweepId.Allowed}"),
            ];
        }

        if (violations.Count > 0)
        {
            throw ApiErrors.InvalidSpec(violations);
        }

        CheckFiles(spec, context);
        if (spec.WarmStart is { } warm && await GetCoordinator(warm.Sweep).Get(withTrials: false) is null)
        {
            throw ApiErrors.InvalidSpec([
                new("warm_start.sweep", $"this cluster has no sweep '{warm.Sweep}'; 'divco list' shows its sweeps"),
            ]);
        }

        var began = time.GetTimestamp();
        await CheckData(spec, context.CancellationToken);
        await CheckNetworks(spec, _checkTimeout - time.GetElapsedTime(began), context.CancellationToken);
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        var id =
            request.Id != ""
                ? request.Id
                : SweepId.Create(spec.Name, BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(8)));
        var isTaken = await Submit(spec);
        if (!isTaken)
        {
            foreach (var earlier in SweepDefaults.ApplyEarlier(request.Spec!))
            {
                isTaken = isTaken || await Submit(earlier);
            }
        }

        if (!isTaken)
        {
            var file = Path.Combine(options.GetSweepFolder(id), SpecFile.Name);
            var isDeleted = await GetCoordinator(id).Get(withTrials: false) is null && !File.Exists(file);
            var reason = isDeleted
                ? $"sweep {id} was deleted, and its name can't be used again"
                : $"sweep {id} exists with another spec ({file})";
            throw new RpcException(new Grpc.Core.Status(StatusCode.AlreadyExists, $"{reason}; choose another --id"));
        }

        return await Get(id);

        Task<bool> Submit(SweepSpec complete) =>
            GetCoordinator(id).Submit(complete, Traces.Current, caller.Name, request.Fresh, caller.Team);
    }

    public override Task<Sweep> Get(GetSweepRequest request, ServerCallContext context) =>
        Get(RequireValidId(request.Id), !request.WithoutTrials);

    public override async Task<ListSweepsResponse> List(ListSweepsRequest request, ServerCallContext context)
    {
        var size = request.PageSize == 0 ? 100 : Math.Clamp(request.PageSize, 1, 1000);
        var ids = await grains.GetGrain<ISweepCatalogGrain>(0).List(request.PageToken, size + 1);
        var sweeps = await Task.WhenAll(ids.Take(size).Select(id => GetCoordinator(id).Get(withTrials: false)));
        var response = new ListSweepsResponse { NextPageToken = ids.Count > size ? ids[size - 1] : "" };
        response.Sweeps.AddRange(sweeps.Where(sweep => sweep is not null));
        if (ids.Count == 0 && request.PageToken == "")
        {
            response.Hint = await UnknownResults.Find(grains, options) ?? "";
        }

        return response;
    }

    public override Task Watch(
        WatchSweepRequest request,
        IServerStreamWriter<Sweep> responseStream,
        ServerCallContext context
    )
    {
        var (id, seen, isFirst) = (RequireValidId(request.Id), request.AfterRevision, true);
        return Follow(context, async () =>
        {
            var sweep = await GetCoordinator(id)
                .Get(withTrials: true, changedAfter: request.ChangesOnly && !isFirst ? seen : 0)
                ?? throw ApiErrors.NotFound(id);
            var ended = HasEnded(sweep.Status.State);
            // Test for a different revision, not a larger one: after records were lost and rebuilt, revisions can be lower than before.
            if (sweep.Status.Revision != seen || ended)
            {
                (seen, isFirst) = (sweep.Status.Revision, false);
                await responseStream.WriteAsync(sweep, context.CancellationToken);
            }

            return ended;
        });
    }

    public override async Task<ListTrialsResponse> ListTrials(ListTrialsRequest request, ServerCallContext context)
    {
        var id = RequireValidId(request.SweepId);
        return TrialPages.Check(request).ToList() is { Count: > 0 } violations
            ? throw ApiErrors.InvalidSpec(violations)
            : await GetCoordinator(id).List(request) ?? throw ApiErrors.NotFound(id);
    }

    public override Task<Trial> GetTrial(GetTrialRequest request, ServerCallContext context) =>
        FindTrial(Parse(request.Id));

    public override Task History(
        HistoryRequest request,
        IServerStreamWriter<MetricsReport> responseStream,
        ServerCallContext context
    )
    {
        var id = Parse(request.TrialId);
        var (metrics, restarts) = (new MetricsReader(options.GetTrialFolders(id).Metrics, request.AfterStep), 0);
        return Follow(context, async () =>
        {
            // Read the state before the file: once a trial has ended, all its reports are in the file.
            var trial = await FindTrial(id);
            if (trial.Restarts != restarts)
            {
                metrics.Reset();
                restarts = trial.Restarts;
            }

            await foreach (var line in metrics.Read(context.CancellationToken))
            {
                await responseStream.WriteAsync(
                    new MetricsReport
                    {
                        Step = line.Step,
                        At = line.At?.ToTimestamp(),
                        Metrics = { line.Metrics.ToDictionary() },
                    },
                    context.CancellationToken
                );
            }

            return !request.Follow || HasEnded(trial.State);
        });
    }

    public override Task<Sweep> Stop(StopRequest request, ServerCallContext context) =>
        Change(request.Id, context, (coordinator, trial) => coordinator.Stop(trial));

    public override Task<Sweep> Resume(ResumeRequest request, ServerCallContext context) =>
        Change(request.Id, context, (coordinator, trial) => coordinator.Resume(trial, Traces.Current, request.Inexact));

    public override async Task<DeleteSweepResponse> Delete(DeleteSweepRequest request, ServerCallContext context)
    {
        await Change(request.Id, context, (coordinator, trial) =>
            trial is null ? coordinator.Delete() : throw ApiErrors.NotFound($"sweep {request.Id}")
        );
        return new DeleteSweepResponse();
    }

    public override async Task<Sweep> Extend(ExtendRequest request, ServerCallContext context)
    {
        if (request.MoreTrials is < 0 or > SweepLimits.MaxTrials)
        {
            throw ApiErrors.InvalidSpec([
                new("more_trials", $"{request.MoreTrials} is out of range; must be 0 to {SweepLimits.MaxTrials}"),
            ]);
        }

        var spec = request.Spec is null ? null : SweepDefaults.Apply(request.Spec);
        if (spec is not null && SweepSpecRules.Check(spec) is { Count: > 0 } violations)
        {
            throw ApiErrors.InvalidSpec(violations);
        }

        if (spec is not null)
        {
            CheckFiles(spec, context);
            await CheckNetworks(spec, _checkTimeout, context.CancellationToken);
        }

        return await Change(RequireValidId(request.Id), context, (coordinator, _) =>
            coordinator.Extend(spec, request.MoreTrials, request.Limits, request.HasPriority ? request.Priority : null)
        );
    }

    public override Task<Sweep> AddTrials(AddTrialsRequest request, ServerCallContext context)
    {
        if (request.Seeds is < 0 or > 1000)
        {
            throw ApiErrors.InvalidSpec([new("seeds", $"{request.Seeds} is out of range; must be 1 to 1000")]);
        }

        var asked = new SweepSpec { Trial = new TrialSpec() };
        foreach (var (path, value) in request.Parameters)
        {
            asked.Parameters[path] = new ParameterSpec { Values = { value } };
        }

        CheckFiles(asked, context);
        return Change(RequireValidId(request.Id), context, (coordinator, _) => coordinator.Add(request));
    }

    public override async Task Decisions(
        DecisionsRequest request,
        IServerStreamWriter<FileChunk> responseStream,
        ServerCallContext context
    )
    {
        await Get(RequireValidId(request.Id), withTrials: false);
        var path = Path.Combine(options.GetSweepFolder(request.Id), DecisionFile.Name);
        await (
            File.Exists(path)
                ? FileStreaming.Send(path, responseStream, context.CancellationToken)
                : throw new RpcException(
                    new Grpc.Core.Status(
                        StatusCode.NotFound,
                        $"{request.Id} has no {DecisionFile.Name}: it was run by an earlier release, which did not record decisions"
                    )
                )
        );
    }

    public override Task Logs(
        LogsRequest request,
        IServerStreamWriter<LogLine> responseStream,
        ServerCallContext context
    )
    {
        if (TrialId.TryParse(request.TrialId, out var one))
        {
            var log = new TrialLog(options.GetTrialFolders(one).Logs);
            return Follow(context, async () =>
            {
                var trial = await FindTrial(one);
                await Send(log, one, responseStream, context.CancellationToken);
                return !request.Follow || HasEnded(trial.State);
            });
        }

        // If the request has the id of a sweep, send the logs of all its trials. Each pass reads the logs of trials that haven't ended. The
        // last pass reads all logs again, because servers may log something after a trial has ended.
        var (id, seen) = (RequireValidId(request.TrialId), 0ul);
        var (logs, live) = (new Dictionary<TrialId, TrialLog>(), new HashSet<TrialId>());
        return Follow(context, async () =>
        {
            var sweep = await GetCoordinator(id).Get(withTrials: true, changedAfter: seen)
                ?? throw ApiErrors.NotFound(id);
            (seen, var hasEnded) = (sweep.Status.Revision, HasEnded(sweep.Status.State));
            live.UnionWith(sweep.Status.Trials.Select(trial => Parse(trial.Id)));
            live.UnionWith(hasEnded ? logs.Keys : []);
            foreach (var trial in live.OrderBy(trial => trial.Index))
            {
                logs.TryAdd(trial, new TrialLog(options.GetTrialFolders(trial).Logs));
                await Send(logs[trial], trial, responseStream, context.CancellationToken);
            }

            live.ExceptWith(sweep.Status.Trials.Where(trial => HasEnded(trial.State)).Select(trial => Parse(trial.Id)));
            return !request.Follow || hasEnded;
        });
    }

    /// <summary>Sends the lines of a trial's log that were written since the last call.</summary>
    private static async Task Send(
        TrialLog log,
        TrialId trial,
        IServerStreamWriter<LogLine> answers,
        CancellationToken cancel
    )
    {
        for (var lines = log.Read(); lines.Count > 0; lines = log.Read())
        {
            foreach (var line in lines)
            {
                line.TrialId = $"{trial}";
                await answers.WriteAsync(line, cancel);
            }
        }
    }

    /// <summary>Calls <paramref name="turn"/> repeatedly until it returns true, the caller disconnects or this server shuts down.</summary>
    private async Task Follow(ServerCallContext context, Func<Task<bool>> turn)
    {
        using var timer = new PeriodicTimer(_watchPeriod, time);
        while (!await turn())
        {
            if (lifetime.ApplicationStopping.IsCancellationRequested)
            {
                throw new RpcException(
                    new Grpc.Core.Status(
                        StatusCode.Unavailable,
                        "this server is shutting down; continue at another one"
                    )
                );
            }

            await timer.WaitForNextTickAsync(context.CancellationToken);
        }
    }

    /// <summary>Changes a sweep if the caller submitted it or is an operator. All changes of existing sweeps go through this method.</summary>
    private async Task<Sweep> Change(
        string id,
        ServerCallContext context,
        Func<ICoordinatorGrain, int?, Task<SweepChange>> change
    )
    {
        var (sweep, trial) = TrialId.TryParse(id, out var trialId)
            ? (trialId.Sweep, trialId.Index)
            : (RequireValidId(id), (int?)null);
        var status = (await Get(sweep, withTrials: false)).Status;
        var submitter = status.HasSubmittedBy ? status.SubmittedBy : null;
        if (AccessRules.CheckMayChange(AccessGate.CallerOf(context.GetHttpContext()), sweep, submitter) is { } denial)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, denial));
        }

        var result = await change(GetCoordinator(sweep), trial);
        return result.Refusal is { } refusal
            ? throw new RpcException(new Grpc.Core.Status(StatusCode.FailedPrecondition, refusal))
            : result.Sweep ?? throw ApiErrors.NotFound(id);
    }

    private async Task<Sweep> Get(string id, bool withTrials = true) =>
        await GetCoordinator(id).Get(withTrials) ?? throw ApiErrors.NotFound(id);

    private async Task<Trial> FindTrial(TrialId id) =>
        await GetCoordinator(id.Sweep).Trial(id.Index) ?? throw ApiErrors.NotFound(id.ToString());

    private static TrialId Parse(string id) =>
        TrialId.TryParse(id, out var trial) ? trial : throw ApiErrors.NotFound(id);

    private static bool HasEnded(State state) => state is State.Stopped or State.Succeeded or State.Failed;

    private static string RequireValidId(string id) => SweepId.IsValid(id) ? id : throw ApiErrors.NotFound(id);

    private ICoordinatorGrain GetCoordinator(string id) => grains.GetGrain<ICoordinatorGrain>(id);

    /// <summary>Refuses a spec that needs images which the caller isn't allowed to read, or networks that weren't uploaded.</summary>
    private void CheckFiles(SweepSpec spec, ServerCallContext context)
    {
        List<Violation> violations =
        [
            .. DatasetBounds.Check(spec, AccessGate.CallerOf(context.GetHttpContext()).IsOwner),
            .. FindMissingNetworks(spec),
        ];
        if (violations.Count > 0)
        {
            throw ApiErrors.InvalidSpec(violations);
        }
    }

    private IEnumerable<Violation> FindMissingNetworks(SweepSpec spec) =>
        from network in NetworkFields.ValuesIn(spec)
        where !NetworkFields.IsHash(network.Value) || !File.Exists(options.NetworkFile(network.Value))
        select new Violation(
            network.Field,
            $"this cluster has no network '{network.Value}'; submit the sweep with divco, which uploads its files, or call NetworkService.Upload"
        );

    /// <summary>
    /// Reports a missing or damaged data set before any trial starts. If checking a large image folder takes too long, the trials report its errors
    /// when they start. A gateway has no data sets, so it also leaves the check to the trials.
    /// </summary>
    private async Task CheckData(SweepSpec spec, CancellationToken call)
    {
        if (options.Role == ServerRole.Gateway)
        {
            return;
        }

        // The files don't depend on the image size, so check each folder only once, in the variant with the strictest requirements.
        var sets = SweepDatasets
            .List(spec, options.DataRoot)
            .Take(MaxDatasets)
            .OrderBy(set => (set.LoadSize ?? set.ImageSize) - set.ImageSize)
            .DistinctBy(set => (set.Name, set.Path, set.Kind, set.Channels, set.Path is null ? set.ImageSize : 0));
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(call);
        timeout.CancelAfter(_checkTimeout);
        var ended = timeout.Token;
        try
        {
            await Task.Run(
                    () =>
                    {
                        foreach (var request in sets.TakeWhile(_ => !ended.IsCancellationRequested))
                        {
                            DatasetCatalog.Open(request);
                        }
                    },
                    ended
                )
                .WaitAsync(_checkTimeout, time, call);
        }
        catch (DatasetException e)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.FailedPrecondition, e.Message));
        }
        catch (TimeoutException) { }
    }

    /// <summary>
    /// Reports networks that don't fit the sweep's trials before any trial starts. If the check takes longer than <paramref name="timeout"/>,
    /// the trials report such networks when they start.
    /// </summary>
    private async Task CheckNetworks(SweepSpec spec, TimeSpan timeout, CancellationToken call)
    {
        var networks = NetworkFields.ValuesIn(spec).Select(network => network.Value).Distinct().ToList();
        if (networks.Count == 0 || timeout <= TimeSpan.Zero)
        {
            return;
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(call);
        limit.CancelAfter(timeout);
        try
        {
            var found = await NetworkChecks.Run(
                () =>
                    NetworksCommand.CompareAsync(
                        NetworkFields.ReplaceValues(spec, options.NetworkFile),
                        options.DataRoot,
                        limit.Token
                    ),
                limit.Token
            );
            List<Violation> violations =
            [
                .. found
                    .Where(finding => finding.IsError)
                    .Select(finding => new Violation(finding.Field, WithoutFiles(finding.Message))),
            ];
            if (violations.Count > 0)
            {
                throw ApiErrors.InvalidSpec(violations);
            }
        }
        catch (OperationCanceledException) when (!call.IsCancellationRequested) { }

        // The messages name the files by their hashes, which mean nothing to the caller.
        string WithoutFiles(string message) =>
            networks.Aggregate(message, (text, network) =>
                text.Replace(Path.GetFileName(options.NetworkFile(network)), "the network", StringComparison.Ordinal)
            );
    }
}
