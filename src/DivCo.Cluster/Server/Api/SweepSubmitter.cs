using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>Checks the requests that give a sweep its spec, and hands them to its coordinator: submissions and extensions.</summary>
internal sealed class SweepSubmitter(
    SweepDirectory sweeps,
    SweepAdmission admission,
    SourceLookup sources,
    ServerOptions options,
    UploadFolder uploads
)
{
    /// <summary>Returns a spec with its defaults. If it has no name, it gets one from <paramref name="id"/>.</summary>
    public static ResolvedSpec Resolve(SweepSpec given, string id)
    {
        var named = given.Name == "" && SweepId.NameFrom(id) is { } name ? new(given) { Name = name } : given;
        return ResolvedSpec.Of(named);
    }

    public async Task<Sweep> Submit(SubmitRequest request, ServerCallContext context)
    {
        if (request.Spec is null)
        {
            throw ApiErrors.InvalidSpec([new("spec", "is missing; give it the settings, as in a sweep file")]);
        }

        if (SizeRules.Check(request.Spec).ToList() is [_, ..] tooLarge)
        {
            throw ApiErrors.InvalidSpec(tooLarge);
        }

        var given = request.Call.IsEmpty ? null : ParseCall(request);
        var filled = await new SubmittedSpec(sources, options).Fill(request, given);
        var resolved = await SweepAdmission.AddAssembly(Resolve(filled, request.Id));
        if (request.Id != "" && !SweepId.IsValid(request.Id))
        {
            throw ApiErrors.InvalidSpec([
                .. SweepSpecRules.Check(resolved),
                new("id", $"'{request.Id}' is not a sweep id; expected {SweepId.Allowed}"),
            ]);
        }

        var id = request.Id != "" ? request.Id : SweepId.Create(resolved.Complete.Name);
        sweeps.RefuseOutsideRun(id);
        using var sent = request.SourceManifest.IsEmpty ? null : new SentSource(request.SourceManifest.Memory, uploads);
        (resolved, var source) = await sources.AddOrigin(id, resolved, sent);
        var spec = resolved.Complete;
        string? kept = null;
        if (request.Continues is not null)
        {
            kept = await KeepTrials(id, resolved, given, request, context);
        }

        sweeps.RefuseIfInOtherRun(id);
        var existing = await sweeps.GetCoordinator(id).Get(withTrials: false);
        if (existing is null && kept is null && SweepSpecRules.Refusals(resolved) is [_, ..] refusals)
        {
            throw ApiErrors.InvalidSpec(refusals);
        }

        var hasSucceeded = existing is { Status.State: State.Succeeded };
        var start = source is null ? null : CheckpointAddress.ParseStart(spec.Trial.StartFrom);
        var known = await admission.Check(id, resolved, existing: null, context, hasSucceeded, start?.Sweep);
        var requester = SweepCaller.GetRequester(context);
        var recorded = SweepCall.Read(options.GetSweepFolder(id));
        var call = given is null ? null : AdmitCall(id, spec, given, recorded, existing, context);
        known = (call ?? recorded)?.WithKnownNames(known) ?? known;
        var warnings = await admission.CheckDemand(spec, existing?.Status.SubmittedBy ?? requester.Name);
        if (existing is not null && !known.Equals(SettingChanges.WithResourcesOf(known, existing.Spec)))
        {
            SweepCaller.RequireMayChange(existing, context);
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
            HasUncheckedGoal = request.Call.IsEmpty && resolved.Given.Goal.Count == 0,
        };
        var submitted = await sweeps.GetCoordinator(id).Submit(submission);
        if (submitted.IsTrainedElsewhere)
        {
            throw sweeps.RefuseForOtherCluster(id);
        }

        if (submitted.Refusal is { } reason)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.AlreadyExists, reason));
        }

        var answer = new Sweep(submitted.Sweep ?? throw await sweeps.ExplainMissing(id));
        if (submission.HasNewPlaces)
        {
            SweepCaller.RequireMayChange(answer, context); // otherwise the coordinator hasn't saved the places
        }

        string?[] notices =
        [
            kept,
            submitted.Notice,
            existing is null ? Inheritance.Describe(filled) : null,
            .. warnings,
            .. SweepSpecRules.Warnings(resolved).Select(one => $"{one}"),
        ];
        answer.SubmitNotice = string.Join('\n', notices.OfType<string>());
        return answer;
    }

    public async Task<Sweep> Extend(ExtendRequest request, ServerCallContext context)
    {
        request.RequestId = RequestId.Describe(request);
        var (sweep, resolved) = await ResolveExtension(request, context);
        var spec = request.Spec is null ? null : resolved.Complete;
        var known = await admission.Check(sweep.Id, resolved, sweep, context);
        var warnings = await admission.CheckDemand(ReadDemand(request, spec, sweep), sweep.Status.SubmittedBy);
        options.Trust.Admit(CodeInput.List(spec ?? new()));
        request.Spec = spec is null ? null : WithKnownNames(sweep.Id, known);
        var change = await sweeps.Change(sweep.Id, context, (coordinator, _) =>
            coordinator.Extend(request, spec ?? sweep.Spec, SweepCaller.GetRequester(context))
        );
        return new(change.Sweep) { SubmitNotice = string.Join('\n', warnings.Prepend(change.Notice).OfType<string>()) };
    }

    public async Task<ExtensionPlan> PlanExtension(ExtendRequest request, ServerCallContext context)
    {
        var (sweep, resolved) = await ResolveExtension(request, context);
        admission.CheckSettings(sweep.Id, resolved, sweep);
        if (request.Spec is not null)
        {
            request.Spec = WithKnownNames(sweep.Id, WithKnownPaths(sweep.Id, resolved.Complete));
        }

        var change = await sweeps.Change(sweep.Id, context, (coordinator, _) =>
            coordinator.PlanExtension(request, SweepCaller.GetRequester(context))
        );
        return change.Plan!;
    }

    /// <summary>Returns the sweep, and the spec that an extension asks for. A request for other steps or epochs gets a spec.</summary>
    private async Task<(Sweep Sweep, ResolvedSpec Asked)> ResolveExtension(
        ExtendRequest request,
        ServerCallContext context
    )
    {
        if (request.MoreTrials is < 0 or > SweepLimits.MaxTrials)
        {
            throw ApiErrors.InvalidSpec([
                new("more_trials", $"{request.MoreTrials} is out of range; must be 0 to {SweepLimits.MaxTrials}"),
            ]);
        }

        var sweep = await sweeps.GetForChange(SweepDirectory.RequireValidId(request.Id), context);
        if (request.HasSteps || request.HasEpochs)
        {
            request.Spec = StoredChoices.WithLength(request.Spec ?? sweep.Spec, request);
        }

        if (request.Spec is null)
        {
            return (sweep, Resolve(sweep.Spec, sweep.Spec.Name));
        }

        var asked = Resolve(StoredChoices.Keep(request.Spec, sweep.Spec), sweep.Spec.Name);
        if (TrainingHalf.Of(asked.Given).CheckNewSearch(asked, sweep.Spec) is { } error)
        {
            throw new RpcException(new Grpc.Core.Status(StatusCode.InvalidArgument, error));
        }

        var (resolved, _) = await sources.AddOrigin(sweep.Id, await SweepAdmission.AddAssembly(asked));
        return (sweep, resolved);
    }

    private SweepSpec WithKnownNames(string id, SweepSpec spec) =>
        SweepCall.Read(options.GetSweepFolder(id))?.WithKnownNames(spec) ?? spec;

    private SweepSpec WithKnownPaths(string id, SweepSpec spec)
    {
        try
        {
            return new DatasetPlaces(options.GetSweepFolder(id)).WithKnownPaths(spec);
        }
        catch (DatasetException e)
        {
            throw ApiErrors.Refused(e.Message);
        }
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
        var sweep = await sweeps.GetForChange(id, context);
        if (call is null || !request.Continues.Equals(sweep.Status.SubmittedAt))
        {
            return null; // the request is repeated, or the submission will be refused like any other one
        }

        // The data may have changed, so they must not be compared with those of the present folder.
        await admission.Check(SweepId.Create("new"), resolved, existing: null, context, earlier: id);
        var spec = resolved.Complete;
        await admission.CheckDemand(spec, sweep.Status.SubmittedBy);
        if (request.TrustCode)
        {
            await sweeps.GetCoordinator(id).TrustCode();
        }

        options.Trust.Admit(CodeInput.List(spec));
        var submission = new Submission(spec, SweepCaller.GetRequester(context), call.Encode());
        var change = await sweeps
            .GetCoordinator(id)
            .KeepTrials(submission, sweep.Status.SubmittedAt.ToDateTimeOffset());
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
            return sweep is null || SweepCaller.FindDenial(sweep, context) is null ? call : null;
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

        SweepCaller.RequireMayChange(sweep, context);
        return moved;
    }
}
