using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service for sweeps. Its methods check the request, call a grain and return the answer.</summary>
internal sealed class SweepService(
    IGrainFactory grains,
    ServerOptions options,
    UploadFolder uploads,
    TimeProvider time,
    IHostApplicationLifetime lifetime,
    QuotaAnnouncer? quotas = null
) : Api.V1.SweepService.SweepServiceBase
{
    /// <summary>Number of sweeps that one call of List may read, so that it doesn't time out if few of them match.</summary>
    private const int MaxExamined = 1000;

    private static readonly TimeSpan _watchPeriod = TimeSpan.FromMilliseconds(250);

    private readonly SweepAdmission _admission = new(grains, options, uploads, time, quotas);
    private readonly SweepDirectory _sweeps = new(grains, options);

    private SweepSubmitter Submitter => new(_sweeps, _admission, new(grains, options), options, uploads);

    public override Task<Sweep> Submit(SubmitRequest request, ServerCallContext context) =>
        Submitter.Submit(request, context);

    public override Task<Sweep> Extend(ExtendRequest request, ServerCallContext context) =>
        Submitter.Extend(request, context);

    public override Task<ExtensionPlan> PlanExtension(ExtendRequest request, ServerCallContext context) =>
        Submitter.PlanExtension(request, context);

    public override async Task<Sweep> Get(GetSweepRequest request, ServerCallContext context)
    {
        var sweep = await _sweeps.Get(SweepDirectory.RequireValidId(request.Id));
        return request.WithCall ? ResultsReader.AddCall(sweep, options.GetSweepFolder(sweep.Id)) : sweep;
    }

    public override async Task GetWhole(
        GetWholeRequest request,
        IServerStreamWriter<Sweep> responseStream,
        ServerCallContext context
    )
    {
        var id = SweepDirectory.RequireValidId(request.Id);
        var sweep = await _sweeps.Find(id, withTrials: true) ?? throw await _sweeps.ExplainMissing(id);
        await responseStream.WriteInPartsAsync(sweep, context.CancellationToken);
    }

    public override async Task<ListSweepsResponse> List(ListSweepsRequest request, ServerCallContext context)
    {
        const int UsualSize = 100;
        var largest = request.WithCalls ? UsualSize : MaxExamined;
        var size = request.PageSize == 0 ? UsualSize : Math.Clamp(request.PageSize, 1, largest);
        var ids = await grains.GetGrain<ISweepCatalogGrain>(0).List(request.PageToken, MaxExamined + 1);
        var response = new ListSweepsResponse();
        var examined = 0;
        while (response.Sweeps.Count < size && examined < Math.Min(ids.Count, MaxExamined))
        {
            var next = ids.Take(MaxExamined).Skip(examined).Take(size - response.Sweeps.Count);
            var sweeps = await Task.WhenAll(next.Select(_sweeps.GetForList));
            var readable = sweeps.Select(one => one.Sweep).OfType<Sweep>();
            response.Warnings.AddRange(sweeps.Select(one => one.Warning).OfType<string>());
            var listed = readable.Where(request.Matches).Select(SweepAnswers.Summarize);
            response.Sweeps.AddRange(request.WithCalls ? ResultsReader.AddCalls(listed, options.Layout) : listed);
            examined += sweeps.Length;
        }

        if (request.WithSizes)
        {
            await FolderSizes.Shared.AddTo(response.Sweeps, options.Layout);
        }

        response.NextPageToken = examined < ids.Count ? ids[examined - 1] : "";
        if (request.PageToken == "")
        {
            response.Warnings.AddRange(options.Layout.DescribeMisnamedSweeps());
        }

        return response;
    }

    public override Task Watch(
        WatchSweepRequest request,
        IServerStreamWriter<Sweep> responseStream,
        ServerCallContext context
    )
    {
        var id = SweepDirectory.RequireValidId(request.Id);
        var seen = request.AfterRevision;
        var isFirst = true;
        return Follow(context, async timer =>
        {
            var sweep = await _sweeps.Find(
                id,
                withTrials: true,
                changedAfter: request.ChangesOnly && !isFirst ? seen : 0
            ) ?? throw ApiErrors.NotFound(id);
            var ended = sweep.HasEnded();
            if (ended)
            {
                sweep.Status.Warning = await _sweeps.GetCoordinator(id).WaitForResults();
            }

            // Test for a different revision, not a larger one: after records were lost and rebuilt, revisions can be lower than before.
            if (sweep.Status.Revision != seen || ended)
            {
                seen = sweep.Status.Revision;
                isFirst = false;
                await responseStream.WriteInPartsAsync(sweep, context.CancellationToken);
            }

            // Each answer ranks all trials, so a larger sweep gets fewer answers.
            timer.Period = _watchPeriod + TimeSpan.FromMilliseconds(Math.Min(sweep.Status.Counts.Total, 5000));
            return ended;
        });
    }

    public override async Task<ListTrialsResponse> ListTrials(ListTrialsRequest request, ServerCallContext context)
    {
        var id = SweepDirectory.RequireValidId(request.SweepId);
        if (TrialPages.Check(request).ToList() is { Count: > 0 } violations)
        {
            throw ApiErrors.InvalidSpec(violations);
        }

        return _sweeps.IsInOtherRun(id)
            ? await _sweeps.FromFolder.Sweeps.ListTrialsAsync(request)
            : await _sweeps.GetCoordinator(id).List(request) ?? throw ApiErrors.NotFound(id);
    }

    public override async Task<Trial> GetTrial(GetTrialRequest request, ServerCallContext context)
    {
        var id = SweepDirectory.ParseTrialId(request.Id);
        return _sweeps.IsInOtherRun(id.Sweep)
            ? await _sweeps.FromFolder.Sweeps.GetTrialAsync(request)
            : new TrialFiles(id, options.GetTrialFolders(id)).AddSkips(await _sweeps.FindTrial(id));
    }

    public override Task History(
        HistoryRequest request,
        IServerStreamWriter<MetricsReport> responseStream,
        ServerCallContext context
    ) =>
        SendLines(
            request.TrialId,
            request.Follow,
            files => files.ReadReports(request.AfterStep, context.CancellationToken),
            responseStream,
            context
        );

    public override async Task<Sweep> Stop(StopRequest request, ServerCallContext context) =>
        (
            await _sweeps.Change(request.Id, context, (coordinator, trial) =>
                coordinator.Stop(trial, SweepCaller.GetRequester(context), request.RequestId)
            )
        ).Sweep!;

    public override async Task<Sweep> Resume(ResumeRequest request, ServerCallContext context)
    {
        var change = await _sweeps.Change(request.Id, context, async (coordinator, trial) =>
        {
            if (await coordinator.Get(withTrials: false) is { Status.State: not State.Succeeded } sweep)
            {
                await _admission.CheckDevices(sweep.Spec);
            }

            if (request.TrustCode)
            {
                await coordinator.TrustCode();
            }

            return await coordinator.Resume(
                trial,
                SweepCaller.GetRequester(context),
                request.RequestId,
                Traces.Current,
                request.Inexact
            );
        });
        return new(change.Sweep) { SubmitNotice = string.Join(' ', change.Plan?.Effects ?? []) };
    }

    public override async Task<ExtensionPlan> PlanResumption(ResumeRequest request, ServerCallContext context)
    {
        var change = await _sweeps.Change(request.Id, context, (coordinator, trial) =>
            coordinator.PlanResumption(trial, SweepCaller.GetRequester(context), request.Inexact)
        );
        return change.Plan!;
    }

    public override async Task<DeleteSweepResponse> Delete(DeleteSweepRequest request, ServerCallContext context)
    {
        var id = SweepDirectory.RequireValidId(request.Id);
        var change = (await _sweeps.GetForList(id)).Sweep is { Status.IsUnreadable: true } unreadable
            ? await _sweeps.DeleteUnreadable(unreadable, context)
            : await _sweeps.Change(id, context, (coordinator, _) => coordinator.Delete());
        return new DeleteSweepResponse { KeptFiles = { change.KeptFiles.Take(100) } };
    }

    public override async Task<DeleteTrialsResponse> DeleteTrials(
        DeleteTrialsRequest request,
        ServerCallContext context
    )
    {
        if (request.Trials.Count > SweepLimits.MaxDeleted)
        {
            throw ApiErrors.InvalidSpec([
                new("trials", $"{request.Trials.Count} indices; at most {SweepLimits.MaxDeleted} are allowed"),
            ]);
        }

        var change = await _sweeps.Change(SweepDirectory.RequireValidId(request.Id), context, (coordinator, _) =>
            coordinator.DeleteTrials(request)
        );
        return new DeleteTrialsResponse { Bytes = change.Bytes, KeptFiles = { change.KeptFiles } };
    }

    public override async Task Logs(
        LogsRequest request,
        IServerStreamWriter<LogLine> responseStream,
        ServerCallContext context
    )
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        if (
            AccessRules.CheckMayReadPrivate(
                caller,
                await _sweeps.Get(SweepDirectory.ParseTrialId(request.TrialId).Sweep)
            ) is
            { } denial
        )
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, denial));
        }

        await SendLines(request.TrialId, request.Follow, files => files.ReadLog(), responseStream, context);
    }

    /// <summary>Sends the lines of one of a trial's files. With <paramref name="follows"/>, continues until the trial has ended.</summary>
    private Task SendLines<T>(
        string trialId,
        bool follows,
        Func<TrialFiles, IAsyncEnumerable<T>> read,
        IServerStreamWriter<T> stream,
        ServerCallContext context
    )
    {
        var id = SweepDirectory.ParseTrialId(trialId);
        var files = new TrialFiles(id, options.GetTrialFolders(id));
        return Follow(context, async _ =>
        {
            // Read the state before the file: once a trial has ended, all its lines are in the file.
            var trial = await _sweeps.FindTrial(id);
            await foreach (var line in read(files))
            {
                await stream.WriteAsync(line, context.CancellationToken);
            }

            return !follows || trial.State.HasEnded();
        });
    }

    /// <summary>Calls <paramref name="turn"/> repeatedly until it returns true, the caller disconnects or this server shuts down.</summary>
    private async Task Follow(ServerCallContext context, Func<PeriodicTimer, Task<bool>> turn)
    {
        using var timer = new PeriodicTimer(_watchPeriod, time);
        while (!await turn(timer))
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
}
