using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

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
    private readonly SourceLookup _sources = new(grains, options);

    /// <summary>Null unless this server belongs to a <c>divco run</c>.</summary>
    private readonly RunFolder? _run = options.Settings.Run is { } path ? new(path) : null;

    private ClusterApi FromFolder => new(() => new ResultsReader(options.Results), CancellationToken.None);

    public override async Task<Sweep> Submit(SubmitRequest request, ServerCallContext context)
    {
        if (request.Spec is null)
        {
            throw ApiErrors.InvalidSpec([new("spec", "is missing; give it the settings, as in a sweep file")]);
        }

        if (SizeRules.Check(request.Spec).ToList() is [_, ..] tooLarge)
        {
            throw ApiErrors.InvalidSpec(tooLarge);
        }

        var resolved = await SweepAdmission.AddAssembly(Resolve(await ChooseSplit(request), request.Id));
        if (request.Id != "" && !SweepId.IsValid(request.Id))
        {
            throw ApiErrors.InvalidSpec([
                .. SweepSpecRules.Check(resolved),
                new("id", $"'{request.Id}' is not a sweep id; expected {SweepId.Allowed}"),
            ]);
        }

        var id = request.Id != "" ? request.Id : SweepId.Create(resolved.Complete.Name);
        RefuseOutsideRun(id);
        using var sent = request.SourceManifest.IsEmpty ? null : new SentSource(request.SourceManifest.Memory, uploads);
        var given = request.Call.IsEmpty ? null : ParseCall(request);
        (resolved, var source) = await _sources.AddOrigin(id, resolved, sent);
        var spec = resolved.Complete;
        string? kept = null;
        if (request.Continues is not null)
        {
            kept = await KeepTrials(id, resolved, given, request, context);
        }

        RefuseIfInOtherRun(id);
        var existing = await GetCoordinator(id).Get(withTrials: false);
        if (existing is null && kept is null && SweepSpecRules.Refusals(resolved) is [_, ..] refusals)
        {
            throw ApiErrors.InvalidSpec(refusals);
        }

        var hasSucceeded = existing is { Status.State: State.Succeeded };
        var known = await _admission.Check(id, resolved, existing: null, context, hasSucceeded);
        var requester = GetRequester(context);
        var recorded = SweepCall.Read(options.GetSweepFolder(id));
        var call = given is null ? null : AdmitCall(id, spec, given, recorded, existing, context);
        known = (call ?? recorded)?.WithKnownNames(known) ?? known;
        var warnings = await _admission.CheckDemand(spec, existing?.Status.SubmittedBy ?? requester.Name);
        if (existing is not null && !known.Equals(SettingChanges.WithResourcesOf(known, existing.Spec)))
        {
            RequireMayChange(existing, context);
        }

        options.Trust.Admit(CodeInput.List(spec));

        // Only somebody who may run code can vouch for a state.
        var vouches = sent is not null || request.TrustCode;
        if (vouches && source is not null && TrainingHalf.Of(spec.Trial).FindState(source) is { } state)
        {
            options.Trust.Add([state]);
        }

        Traces.Name($"submit {id}");
        var submission = new Submission(known, requester, call?.Encode())
        {
            Trace = Traces.Current,
            Inexact = request.Inexact,
            Source = source,
            Given = spec,
            TrustsCode = request.TrustCode,
        };
        var submitted = await GetCoordinator(id).Submit(submission);
        if (submitted.IsTrainedElsewhere)
        {
            throw RefuseForOtherCluster(id);
        }

        if (submitted.Refusal is { } reason)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.AlreadyExists, reason));
        }

        var answer = new Sweep(submitted.Sweep ?? throw await ExplainMissing(id));
        if (submission.HasNewPlaces)
        {
            RequireMayChange(answer, context); // otherwise the coordinator hasn't saved the places
        }

        string?[] notices =
        [
            kept,
            submitted.Notice,
            .. warnings,
            .. SweepSpecRules.Warnings(resolved).Select(one => $"{one}"),
        ];
        answer.SubmitNotice = string.Join('\n', notices.OfType<string>());
        return answer;
    }

    public override async Task<Sweep> Get(GetSweepRequest request, ServerCallContext context)
    {
        var sweep = await Get(RequireValidId(request.Id));
        return request.WithCall ? ResultsReader.AddCall(sweep, options.GetSweepFolder(sweep.Id)) : sweep;
    }

    public override async Task GetWhole(
        GetWholeRequest request,
        IServerStreamWriter<Sweep> responseStream,
        ServerCallContext context
    )
    {
        var id = RequireValidId(request.Id);
        var sweep = await Find(id, withTrials: true) ?? throw await ExplainMissing(id);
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
            var sweeps = await Task.WhenAll(next.Select(GetForList));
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
        var id = RequireValidId(request.Id);
        var seen = request.AfterRevision;
        var isFirst = true;
        return Follow(context, async timer =>
        {
            var sweep = await Find(id, withTrials: true, changedAfter: request.ChangesOnly && !isFirst ? seen : 0)
                ?? throw ApiErrors.NotFound(id);
            var ended = sweep.HasEnded();
            if (ended)
            {
                sweep.Status.Warning = await GetCoordinator(id).WaitForResults();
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
        var id = RequireValidId(request.SweepId);
        if (TrialPages.Check(request).ToList() is { Count: > 0 } violations)
        {
            throw ApiErrors.InvalidSpec(violations);
        }

        return IsInOtherRun(id)
            ? await FromFolder.Sweeps.ListTrialsAsync(request)
            : await GetCoordinator(id).List(request) ?? throw ApiErrors.NotFound(id);
    }

    public override async Task<Trial> GetTrial(GetTrialRequest request, ServerCallContext context)
    {
        var id = Parse(request.Id);
        return IsInOtherRun(id.Sweep)
            ? await FromFolder.Sweeps.GetTrialAsync(request)
            : new TrialFiles(id, options.GetTrialFolders(id)).AddSkips(await FindTrial(id));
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
            await Change(request.Id, context, (coordinator, trial) =>
                coordinator.Stop(trial, GetRequester(context), request.RequestId)
            )
        ).Sweep!;

    public override async Task<Sweep> Resume(ResumeRequest request, ServerCallContext context)
    {
        var change = await Change(request.Id, context, async (coordinator, trial) =>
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
                GetRequester(context),
                request.RequestId,
                Traces.Current,
                request.Inexact
            );
        });
        return change.Sweep!;
    }

    public override async Task<DeleteSweepResponse> Delete(DeleteSweepRequest request, ServerCallContext context)
    {
        var id = RequireValidId(request.Id);
        var change = (await GetForList(id)).Sweep is { Status.IsUnreadable: true } unreadable
            ? await DeleteUnreadable(unreadable, context)
            : await Change(id, context, (coordinator, _) => coordinator.Delete());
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

        var change = await Change(RequireValidId(request.Id), context, (coordinator, _) =>
            coordinator.DeleteTrials(request)
        );
        return new DeleteTrialsResponse { Bytes = change.Bytes, KeptFiles = { change.KeptFiles } };
    }

    public override async Task<Sweep> Extend(ExtendRequest request, ServerCallContext context)
    {
        if (request.MoreTrials is < 0 or > SweepLimits.MaxTrials)
        {
            throw ApiErrors.InvalidSpec([
                new("more_trials", $"{request.MoreTrials} is out of range; must be 0 to {SweepLimits.MaxTrials}"),
            ]);
        }

        var sweep = await GetForChange(RequireValidId(request.Id), context);
        if (request.HasSteps || request.HasEpochs)
        {
            request.Spec = StoredChoices.WithLength(request.Spec ?? sweep.Spec, request);
        }

        var asked = request.Spec is null ? sweep.Spec : StoredChoices.Keep(request.Spec, sweep.Spec);
        var resolved = Resolve(asked, sweep.Spec.Name);
        SweepSpec? spec = null;
        if (request.Spec is not null)
        {
            (resolved, _) = await _sources.AddOrigin(sweep.Id, await SweepAdmission.AddAssembly(resolved));
            spec = resolved.Complete;
        }

        var known = await _admission.Check(sweep.Id, resolved, sweep, context);
        var warnings = await _admission.CheckDemand(ReadDemand(request, spec, sweep), sweep.Status.SubmittedBy);
        known = SweepCall.Read(options.GetSweepFolder(sweep.Id))?.WithKnownNames(known) ?? known;
        options.Trust.Admit(CodeInput.List(spec ?? new()));
        request.Spec = spec is null ? null : known;
        var change = await Change(sweep.Id, context, (coordinator, _) =>
            coordinator.Extend(request, spec ?? sweep.Spec, GetRequester(context))
        );
        return new(change.Sweep) { SubmitNotice = string.Join('\n', warnings.Prepend(change.Notice).OfType<string>()) };
    }

    public override async Task Logs(
        LogsRequest request,
        IServerStreamWriter<LogLine> responseStream,
        ServerCallContext context
    )
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        if (AccessRules.CheckMayReadPrivate(caller, await Get(Parse(request.TrialId).Sweep)) is { } denial)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, denial));
        }

        await SendLines(request.TrialId, request.Follow, files => files.ReadLog(), responseStream, context);
    }

    /// <summary>Returns a spec with its defaults. If it has no name, it gets one from <paramref name="id"/>.</summary>
    internal static ResolvedSpec Resolve(SweepSpec given, string id)
    {
        var named = given.Name == "" && SweepId.NameFrom(id) is { } name ? new(given) { Name = name } : given;
        return ResolvedSpec.Of(named);
    }

    private static Requester GetRequester(ServerCallContext context)
    {
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        return new(caller.Name, caller.Role == AccessRole.Operator, caller.Team);
    }

    /// <summary>Returns the spec after an extension. It only has a priority if the caller asks for one.</summary>
    private static SweepSpec ReadDemand(ExtendRequest request, SweepSpec? given, Sweep sweep)
    {
        var spec = (given ?? sweep.Spec).Clone();
        if (request.HasPriority)
        {
            spec.Resources.Priority = request.Priority;
        }
        else if (given is null)
        {
            spec.Resources.ClearPriority();
        }

        return spec;
    }

    /// <summary>Returns the spec with the default of <see cref="HoldOut"/>. A command has chosen it already, because it reads the images.</summary>
    private async Task<SweepSpec> ChooseSplit(SubmitRequest request)
    {
        if (!request.Call.IsEmpty || !HoldOut.IsOpen(request.Spec))
        {
            return request.Spec;
        }

        var decisions = SweepId.IsValid(request.Id)
            ? new DecisionFile(options.GetSweepFolder(request.Id), NullLogger.Instance)
            : null;
        return HoldOut.Fill(request.Spec, await Task.Run(() => decisions?.Read()?.Spec));
    }

    private static SweepCall ParseCall(SubmitRequest request)
    {
        try
        {
            // Only the server adds places, after it has checked their code.
            return SweepCall.Parse(request.Call.Span) with { Places = new Dictionary<string, string>() };
        }
        catch (InvalidDataException e)
        {
            throw ApiErrors.InvalidSpec([new("call", Violation.Shorten(e.Message))]);
        }
    }

    /// <summary>Gives a sweep another spec or call, after all checks that might refuse them. Returns a warning that names its snapshot.</summary>
    private async Task<string?> KeepTrials(
        string id,
        ResolvedSpec resolved,
        SweepCall? call,
        SubmitRequest request,
        ServerCallContext context
    )
    {
        var sweep = await GetForChange(id, context);
        if (call is null || !request.Continues.Equals(sweep.Status.SubmittedAt))
        {
            return null; // the request is repeated, or the submission will be refused like any other one
        }

        // The data may have changed, so they must not be compared with those of the present folder.
        await _admission.Check(SweepId.Create("new"), resolved, existing: null, context);
        var spec = resolved.Complete;
        await _admission.CheckDemand(spec, sweep.Status.SubmittedBy);
        if (request.TrustCode)
        {
            await GetCoordinator(id).TrustCode();
        }

        options.Trust.Admit(CodeInput.List(spec));
        var submission = new Submission(spec, GetRequester(context), call.Encode());
        var change = await GetCoordinator(id).KeepTrials(submission, sweep.Status.SubmittedAt.ToDateTimeOffset());
        return change.Refusal is { } refusal
            ? throw new RpcException(new Grpc.Core.Status(StatusCode.AlreadyExists, refusal))
            : change.Notice;
    }

    /// <summary>Returns the record to save: that of a new sweep, or the old one with new places. Null if there is nothing to save.</summary>
    /// <param name="sweep">The sweep with this id. Null if there is none.</param>
    private static SweepCall? AdmitCall(
        string id,
        SweepSpec spec,
        SweepCall call,
        SweepCall? recorded,
        Sweep? sweep,
        ServerCallContext context
    )
    {
        if (recorded is null)
        {
            return sweep is null || FindDenial(sweep, context) is null ? call : null;
        }

        // The client has compared the calls too, but another one may have taken the id since.
        if (call.ListDifferences(recorded) is [var difference, ..])
        {
            throw ApiErrors.Refused(
                $"sweep {id} exists, and differs in {Violation.Shorten(difference)}; repeat the call, or choose another id"
            );
        }

        if (sweep is null)
        {
            return null;
        }

        var moved = recorded.Move(sweep.Spec, spec);
        if (moved.Places.SequenceEqual(recorded.Places))
        {
            return null;
        }

        RequireMayChange(sweep, context);
        return moved;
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
        var id = Parse(trialId);
        var files = new TrialFiles(id, options.GetTrialFolders(id));
        return Follow(context, async _ =>
        {
            // Read the state before the file: once a trial has ended, all its lines are in the file.
            var trial = await FindTrial(id);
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

    /// <summary>Changes a sweep if the caller submitted it or is an operator. All changes of existing sweeps go through this method.</summary>
    private async Task<SweepChange> Change(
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

    private async Task<SweepChange> DeleteUnreadable(Sweep sweep, ServerCallContext context)
    {
        RefuseOutsideRun(sweep.Id);
        RequireMayChange(sweep, context);
        if (!sweep.Status.State.HasEnded() || FindOtherRun(sweep.Id) is not null)
        {
            throw ApiErrors.Refused($"another cluster or run is training {sweep.Id}; stop it there first");
        }

        var change = await GetCoordinator(sweep.Id).Delete();
        return change.Refusal is { } refusal ? throw ApiErrors.Refused(refusal) : change;
    }

    /// <summary>Returns a sweep, without its trials, if the caller may change it.</summary>
    private async Task<Sweep> GetForChange(string id, ServerCallContext context)
    {
        RefuseIfInOtherRun(id);
        if (await GetCoordinator(id).IsTrainedElsewhere())
        {
            throw RefuseForOtherCluster(id);
        }

        var sweep = await Get(id);
        RequireMayChange(sweep, context);
        return sweep;
    }

    private static void RequireMayChange(Sweep sweep, ServerCallContext context)
    {
        if (FindDenial(sweep, context) is { } denial)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.PermissionDenied, denial));
        }
    }

    private static string? FindDenial(Sweep sweep, ServerCallContext context)
    {
        var submitter = sweep.Status.HasSubmittedBy ? sweep.Status.SubmittedBy : null;
        return AccessRules.CheckMayChange(AccessGate.CallerOf(context.GetHttpContext()), sweep.Id, submitter);
    }

    private void RefuseOutsideRun(string id)
    {
        if (_run?.ReadNote() is { } note && note.Sweep != id)
        {
            throw ApiErrors.Refused(
                $"this server belongs to a divco run, and only trains its sweep {note.Sweep}; for {id}, use another command without --server"
            );
        }
    }

    private void RefuseIfInOtherRun(string id)
    {
        if (FindOtherRun(id) is { } holder)
        {
            throw ApiErrors.Refused(holder.DescribeRefusal());
        }
    }

    private RpcException RefuseForOtherCluster(string id) =>
        ApiErrors.Refused(
            $"another cluster is training {id} in {options.Results}; use that cluster, or stop the sweep there first"
        );

    private async Task<Sweep> Get(string id) =>
        SweepAnswers.Summarize(await Find(id, withTrials: false) ?? throw await ExplainMissing(id));

    private async Task<Sweep?> Find(string id, bool withTrials, ulong changedAfter = 0) =>
        IsInOtherRun(id)
            ? await FromFolder.GetSweepAsync(id, withTrials)
            : await GetCoordinator(id).Get(withTrials, changedAfter);

    private async Task<ListedSweep> GetForList(string id)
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

    private RunNote? FindOtherRun(string id) => RunFolder.FindHolder(options.GetSweepFolder(id), except: _run?.Name);

    /// <summary>Returns true if only the files of another run show a sweep as it is. A coordinator without its record would show it as stopped.</summary>
    private bool IsInOtherRun(string id) =>
        FindOtherRun(id) is not null && File.Exists(options.GetSweepFolder(id).Summary);

    /// <summary>Returns the error for a sweep that the cluster doesn't know. Its folder may exist, but have a malformed record.</summary>
    private async Task<RpcException> ExplainMissing(string id) =>
        await Task.Run(() => DecisionFile.FindFault(options.GetSweepFolder(id))) is { } fault
            ? new RpcException(new Grpc.Core.Status(StatusCode.NotFound, $"the sweep '{id}' can't be read: {fault}"))
            : ApiErrors.NotFound(id);

    private async Task<Trial> FindTrial(TrialId id) =>
        await GetCoordinator(id.Sweep).Trial(id.Index) ?? throw ApiErrors.NotFound(id.ToString());

    private static TrialId Parse(string id) =>
        TrialId.TryParse(id, out var trial) ? trial : throw ApiErrors.NotFound(id);

    private static string RequireValidId(string id) => SweepId.IsValid(id) ? id : throw ApiErrors.NotFound(id);

    private ICoordinatorGrain GetCoordinator(string id) => grains.GetGrain<ICoordinatorGrain>(id);
}
