using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Workers;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The coordinator of one sweep. It saves each decision of <see cref="SweepPlan"/>, then sends instructions to the trials. It repeats
/// the instructions until the trials have carried them out. After a crash, a reminder makes Orleans activate this grain again.
/// </summary>
[ControlPlacement]
internal sealed class CoordinatorGrain(
    IJournal journal,
    ServerOptions options,
    IHostApplicationLifetime lifetime,
    TimeProvider time,
    ILogger<CoordinatorGrain> log
) : Grain, ICoordinatorGrain, ISweepOfLease, IRemindable
{
    /// <summary>Maximum number of decisions that this grain makes in a row, before it waits for its timer.</summary>
    private const int MaxRounds = 8;

    private readonly StateCount _count = new(ClusterTelemetry.Sweeps);
    private LiveTrials _live = null!;
    private SweepRecord _record = null!;
    private SweepReader _reader = null!;
    private CheckpointCleanup _removal = null!;
    private SweepFiles _files = null!;
    private SubmissionFiles _submissions = null!;
    private CodeTrust _trust = null!;
    private SweepDeletion _deletion = null!;
    private SweepTimer _timer = null!;
    private bool _isBlocked;

    /// <summary>The settings of trials that have checkpoints, although the record lacked them. Null until the folder was read.</summary>
    private Dictionary<int, TrialSpec>? _onDisk;

    private SweepFolder Folder => options.GetSweepFolder(Id);

    private CoordinatorState State => _record.State;

    private string Id => this.GetPrimaryKeyString();

    public override async Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _timer = new SweepTimer(this, Advance, () => _record.Touch());
        await Open();
        log.LogInformation("{Sweep} is coordinated by this server", Id);
    }

    public override async Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        _count.SetState(null); // if the grain moves to another silo, that silo counts the sweep

        // If several silos stop together, Orleans may give another reason, such as the loss of the silo that had this grain's address.
        var isShutdown =
            reason.ReasonCode == DeactivationReasonCode.ShuttingDown
            || lifetime.ApplicationStopping.IsCancellationRequested;
        if (isShutdown && _record is { IsKnown: true, Unavailable: null } && !State.Phase.HasEnded())
        {
            _files.MarkInterrupted(_reader.GetLastKnown());
        }

        await _files
            .Flush()
            .WaitAsync(cancellationToken)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
    }

    public async Task<SweepChange> Submit(Submission submission)
    {
        if (await IsTrainedElsewhere())
        {
            return new SweepChange(null, $"another cluster is training {Id}") { IsTrainedElsewhere = true };
        }

        if (submission.TrustsCode)
        {
            await TrustCode();
        }

        var change = await ChangeOwn(() => Admit(submission));
        if (change.Refusal is not null)
        {
            return change;
        }

        // Only those who may change a sweep may say where its images are.
        if (submission.Given is { } given && (!submission.HasNewPlaces || submission.Requester.MayChange(State)))
        {
            await _submissions.SavePlaces(given);
        }

        var sweep = await Read(withTrials: false, changedAfter: 0);
        return change with { Sweep = sweep is null ? null : SweepAnswers.Summarize(sweep) };
    }

    public Task<SweepChange> KeepTrials(Submission submission, DateTimeOffset submittedAt) =>
        ChangeOwn(() => WriteSuccessor(submission, submittedAt));

    public async Task<Sweep?> Get(bool withTrials, ulong changedAfter)
    {
        await RefreshForReading();
        if (State.Spec is null)
        {
            DeactivateOnIdle(); // don't keep a grain for every id that somebody asks for
        }

        return await Read(withTrials, changedAfter);
    }

    public async Task Refresh()
    {
        if (!await _record.IsStale())
        {
            return;
        }

        try
        {
            await _record.ThrowIfOvertaken();
            await Open();
        }
        catch (Exception e) when (Blocker.FromException(e) is null)
        {
            DeactivateOnIdle(); // of two activations, the one that is behind gives way
            throw;
        }
    }

    public async Task<bool> IsTrainedElsewhere()
    {
        await Refresh();
        return await _record.IsTrainedElsewhere();
    }

    public Task<string> WaitForResults() => _files.WaitForWrite();

    public async Task<ListTrialsResponse?> List(ListTrialsRequest request)
    {
        await RefreshForReading();
        return await _reader.GetPage(request);
    }

    public async Task<Trial?> Trial(int index)
    {
        await RefreshForReading();
        return await _reader.GetTrial(index);
    }

    public async Task<IReadOnlyList<Checkpoint>?> Checkpoints(int trial)
    {
        await RefreshForReading();
        return _reader.GetCheckpoints(trial);
    }

    public Task<SweepChange> Stop(int? trial, Requester requester, string requestId) =>
        Change(trial, requester, new RequestId($"{nameof(Stop)} {trial}", requestId), state =>
            (OperatorHold.AddStop(SweepControl.Stop(state, trial), trial, requester), null)
        );

    public async Task<SweepChange> Resume(
        int? trial,
        Requester requester,
        string requestId,
        string? trace,
        bool inexact
    )
    {
        await RequireFolder();
        var needsRepair = await NeedsRepair(trial);
        var id = new RequestId($"{nameof(Resume)} {trial} {inexact}", requestId);
        if (id.IsAppliedIn(State))
        {
            return new SweepChange(_reader.Summarize());
        }

        var planned = PlanResumption(trial, requester, inexact, needsRepair);
        if (planned.Plan is null)
        {
            return planned;
        }

        var change = await Change(trial, requester, id, state =>
            SweepControl.Resume(state, trial, trace, inexact, needsRepair)
        );
        return change with { Plan = planned.Plan };
    }

    public async Task<SweepChange> PlanResumption(int? trial, Requester requester, bool inexact)
    {
        await RequireFolder();
        return PlanResumption(trial, requester, inexact, await NeedsRepair(trial));
    }

    public async Task TrustCode()
    {
        await RequireFolder();
        await _trust.Grant();
    }

    public Task<SweepChange> Extend(ExtendRequest request, SweepSpec given, Requester requester) =>
        ChangeOwn(() => AddExtension(request, given, requester));

    public Task<SweepChange> PlanExtension(ExtendRequest request, Requester requester) =>
        ChangeOwn(() => Task.FromResult(Plan(request, requester)));

    public Task<SweepChange> Delete() => ChangeOwn(() => _deletion.DeleteSweep());

    public async Task<bool> FlushFiles()
    {
        await RequireFolder();
        await _files.Flush();
        return State.Spec is not null;
    }

    public async Task<SweepChange> DeleteTrials(DeleteTrialsRequest request)
    {
        var change = await ChangeOwn(() => _deletion.DeleteTrials(request));
        if (change.Refusal is null)
        {
            UpdateFiles();
        }

        return change;
    }

    public Task Notify(int trial)
    {
        _live.Notify(trial);
        _timer.Notify();
        return Task.CompletedTask;
    }

    public Task Activate() => Task.CompletedTask;

    public async Task ReceiveReminder(string reminderName, TickStatus status)
    {
        await Refresh();
        var folder = Folder;
        if (State.Spec is null && await Task.Run(() => OtherVersion.Explain(folder)) is not null)
        {
            return; // the build that can read the sweep needs the reminder to continue it
        }

        if (State.IsAtRest())
        {
            await _record.CompleteCopy();
            await _timer.Stop();
        }
    }

    private async Task<SweepChange> WriteSuccessor(Submission submission, DateTimeOffset submittedAt)
    {
        if (State.Spec is not null && State.SubmittedAt != submittedAt)
        {
            return new SweepChange(null); // the request is repeated, or Submit will refuse it
        }

        if (SubmissionRules.FindContinuationRefusal(State, Folder, submission) is { } refusal)
        {
            return new SweepChange(null, $"{Id} can't be continued: {refusal}");
        }

        var call = submission.ParseCall();
        if (await _trust.FindRefusal(State with { Spec = submission.Spec }, call) is { } distrust)
        {
            return new SweepChange(null, $"{Id}: {distrust}");
        }

        await _files.Flush();
        var successor = new SuccessorFolder(Folder, State, submission.Spec, call, time);
        var view = new SweepView(Id, _live, options);
        var change = await Task.Run(() => successor.Write(view));
        await Open();
        return change;
    }

    private async Task<SweepChange> AddExtension(ExtendRequest request, SweepSpec given, Requester requester)
    {
        var id = new RequestId(nameof(Extend), request.RequestId);
        if (id.IsAppliedIn(State))
        {
            return new SweepChange(_reader.Summarize());
        }

        if (Plan(request, requester) is { Plan: null } refused)
        {
            return refused;
        }

        await _submissions.SavePlaces(given);
        var kept = await Lengthen(request, requester);
        if (kept.Refusal is not null)
        {
            return kept;
        }

        var change = await Change(null, requester, id, state => SweepExtension.Extend(state, request));
        return change with { Notice = kept.Notice };
    }

    private SweepChange Plan(ExtendRequest request, Requester requester)
    {
        if (State.Spec is null)
        {
            return new SweepChange(null);
        }

        var (plan, refusal) = ExtensionPlanner.Plan(State with { DecidedAt = time.GetUtcNow() }, request, requester);
        return plan is null ? new SweepChange(null, refusal) : new SweepChange(_reader.Summarize()) { Plan = plan };
    }

    private SweepChange PlanResumption(int? trial, Requester requester, bool inexact, bool needsRepair)
    {
        if (State.Spec is null || trial >= State.Trials.Count)
        {
            return new SweepChange(null);
        }

        var now = State with { DecidedAt = time.GetUtcNow() };
        var (plan, refusal) = ResumptionPlanner.Plan(now, trial, requester, inexact, needsRepair);
        return plan is null ? new SweepChange(null, refusal) : new SweepChange(_reader.Summarize()) { Plan = plan };
    }

    /// <summary>Returns true for a trial that has succeeded, but whose last checkpoint is gone or damaged.</summary>
    private async Task<bool> NeedsRepair(int? trial) =>
        State.Trials.ElementAtOrDefault(trial ?? -1)
            is { Phase: TrialPhase.Succeeded, Checkpoints: [.., var last] } named
        && !await _removal.IsIntact(State, named.Index, last.Name);

    /// <summary>Gives the trials the steps or the epochs of an extension, unless they have those already.</summary>
    private async Task<SweepChange> Lengthen(ExtendRequest request, Requester requester)
    {
        if (LongerTraining.Find(State.Spec!, request.Spec) is not { } longer)
        {
            return new SweepChange(null);
        }

        var folder = Folder;
        var call = await Task.Run(() => SweepCall.Read(folder));
        var submission = new Submission(
            longer,
            requester,
            call is null ? null : (call with { HasChanged = false }).Encode()
        );
        return await WriteSuccessor(submission, State.SubmittedAt);
    }

    private async Task<Sweep?> Read(bool withTrials, ulong changedAfter)
    {
        var sweep = await _reader.GetSweep(withTrials, changedAfter);
        sweep?.Status.Warning = _files.Warning;
        if (sweep is not null && _record.Unavailable is { } reason)
        {
            sweep.Status.IsUnavailable = true;
            sweep.Status.Reason = $"waiting: {reason}; last status: {sweep.Status.Reason}";
        }

        return sweep;
    }

    /// <summary>Starts a new sweep, or repeats the submission of the present one. Returns a change without the sweep.</summary>
    private async Task<SweepChange> Admit(Submission submission)
    {
        if (SubmissionRules.FindConflict(State, Folder, submission) is { } conflict)
        {
            return new SweepChange(null, $"{conflict}; choose another id");
        }

        var lost = LostResults.Judge(State, Folder, await _removal.FindLost(State));
        if (lost.Refusal is not null)
        {
            return lost;
        }

        if (_record.IsKnown || await _submissions.IsLeftByEarlierRun())
        {
            return lost with { Refusal = await Repeat(submission) };
        }

        var refusal = await Register(submission);
        return new SweepChange(null, refusal) { Notice = _record.Notice ?? lost.Notice };
    }

    /// <summary>Saves the places and the resources of a repeated submission. Returns why that isn't allowed, or else null.</summary>
    private async Task<string?> Repeat(Submission submission)
    {
        await _submissions.SaveCall(submission.ParseCall());
        if (submission.Spec.Equals(State.Spec))
        {
            return null;
        }

        var wanted = State with { Spec = submission.Spec };
        var (next, refusal) = OperatorHold.Apply(State, wanted, trial: null, submission.Requester);
        await Write(next ?? State);
        return refusal;
    }

    /// <summary>Starts a sweep that this cluster has no record of. Returns why it must not run, or else null.</summary>
    private async Task<string?> Register(Submission submission)
    {
        var (submitted, refusal) = SubmissionRules.Admit(State, submission, time.GetUtcNow());
        if (submitted is null)
        {
            return refusal;
        }

        if (submission.Source is { } source)
        {
            var isKept = await _removal.Keep(source, submission.Spec.Trial.Origin);
            if (!isKept)
            {
                return $"{source}, from which {Id} starts, was deleted just now";
            }
        }

        var call = submission.ParseCall();
        await GrainFactory.GetGrain<ISweepCatalogGrain>(0).Add(Id);
        if (!submitted.Phase.HasEnded() && await _trust.FindRefusal(submitted, call) is { } distrust)
        {
            return $"{Id}: {distrust}";
        }

        var owner = await _submissions.FindOwner(submitted);
        await Start(submitted with { SubmittedBy = owner.Name, Team = owner.Team });
        await _submissions.SaveCall(call);
        return null;
    }

    /// <summary>Reads the sweep's record and its folder, and forgets all that this activation knew about them.</summary>
    private async Task Open()
    {
        if (!Directory.Exists(Folder.Root))
        {
            await Task.Run(() => FolderReplacement.CompleteAll(options.Layout));
        }

        var live = new LiveTrials(time, log);
        var cluster = options.Redis is null ? null : options.Cluster;
        var record = new SweepRecord(Id, journal, Folder, cluster, time, log, live.BumpRevision);
        await record.Open();

        // Calls that only read may run during the wait above, so replace everything at once.
        if (record.Claim is null || record.Claim.Identity != _record?.Claim?.Identity)
        {
            _files = new SweepFiles(Id, Folder, MlflowClient.FromEnvironment(), time, log, () => record.Claim);
        }

        _live = live;
        _record = record;
        _reader = new SweepReader(Id, record, live, options, GrainFactory);
        _removal = new CheckpointCleanup(Id, options, () => record.Claim, time, log);
        _submissions = new SubmissionFiles(Folder, record, options, time);
        _trust = new CodeTrust(Folder, record, options.Trust);
        _deletion = new SweepDeletion(Folder, record, _reader, _files, _timer, GrainFactory, Write, log);
        _onDisk = null;
        await _deletion.CompleteInterrupted();
        if (State is { Phase: SweepPhase.Running, Spec: not null } && await _trust.FindRefusal(State) is { } distrust)
        {
            await Blocker.TryWrite(() => Write(SweepControl.Stop(State, distrust)), log);
        }

        CountState();
        if (!State.IsAtRest())
        {
            _timer.Start();
        }
    }

    /// <summary>Calls <see cref="Refresh"/> from a method that interleaves. The call through the grain's reference waits for its turn.</summary>
    private async Task RefreshForReading()
    {
        if (await _record.IsStale())
        {
            await this.AsReference<ICoordinatorGrain>().Refresh();
        }
    }

    /// <summary>Catches up with the folder before a user's change that needs it.</summary>
    /// <exception cref="IOException">The folder can't be reached now.</exception>
    private async Task RequireFolder()
    {
        await Refresh();
        if (_record.Unavailable is { } reason)
        {
            throw new IOException(reason);
        }
    }

    /// <summary>Makes a user's change, unless that would take the sweep from another cluster. Only a resume does so.</summary>
    private async Task<SweepChange> ChangeOwn(Func<Task<SweepChange>> change)
    {
        await RequireFolder();
        return _record.OtherCluster is { } other
            ? new SweepChange(
                null,
                $"the cluster {other} was training {Id}, and may only be restarting; use that cluster, or take the sweep over with: divco resume {Id}"
            )
            : await change();
    }

    private void UpdateFiles()
    {
        if (_record is { IsKnown: true, Unavailable: null })
        {
            // divco run ends with its sweep, even if old checkpoints are still being deleted.
            _files.Update(_reader.GetLastKnown, State.Phase.HasEnded());
        }
    }

    /// <summary>
    /// Polls the trials, makes decisions, saves them and carries them out, until nothing is left to do. If saving fails, the timer retries.
    /// </summary>
    private async Task Advance()
    {
        try
        {
            if (!await PrepareTurn())
            {
                return;
            }

            for (var round = 0; round < MaxRounds && (round == 0 || _live.HasUpdates(State.Live())); round++)
            {
                await Decide();
            }

            UpdateFiles();
            if (State.IsAtRest())
            {
                await _timer.Stop();
            }

            _isBlocked = false;
        }
        catch (Exception e) when (Blocker.FromException(e) is { } blocker)
        {
            if (!_isBlocked)
            {
                log.LogWarning("{Sweep} {Blocker}", Id, blocker.Text); // log the problem once, not at every retry
            }

            _isBlocked = true;
        }
    }

    /// <summary>Catches up with the folder. Returns false if the sweep can't decide anything now.</summary>
    private async Task<bool> PrepareTurn()
    {
        await Refresh();
        if (!_record.IsKnown)
        {
            await _timer.Stop(); // the trials notice by themselves that their folder is gone
            return false;
        }

        await _timer.RegisterReminder(); // an old record may be from a time when the sweep had ended, and needed none
        if (_record.Unavailable is not null)
        {
            return State.StopReason is not null; // only a stop needs no folder
        }

        await _record.CompleteCopy();
        if (State.Phase == SweepPhase.Running && SweepControl.FindOutdatedMetrics(State, Id) is { } outdated)
        {
            await Write(SweepControl.Stop(State, outdated));
        }

        var folder = Folder;
        var count = State.Trials.Count;
        _onDisk ??= await Task.Run(() => TrialAdoption.FindTrials(folder, count));
        return true;
    }

    /// <summary>Sends the trials their instructions, and makes one decision from their reports.</summary>
    private async Task Decide()
    {
        var reports = await _live.SendOrders([.. State.Live()], SendOrder);
        var known = SweepPlan.ApplyReports(State with { DecidedAt = time.GetUtcNow() }, reports);
        var ended = reports.Keys.Where(index => !known.Trials[index].Phase.IsLive()).ToList();
        var next = SweepPlan.Next(await AddUnreportedCheckpoints(known, ended), _onDisk);
        await Write(next);
        await Write(await _removal.Delete(State));
    }

    private Task<TrialReport> SendOrder(TrialRecord trial) =>
        _reader.GetTrialGrain(trial.Index).Advance(SweepPlan.CreateOrder(State, trial, options.IsShared));

    private async Task<CoordinatorState> AddUnreportedCheckpoints(CoordinatorState state, List<int> ended)
    {
        foreach (var index in ended)
        {
            var (intact, damaged) = await _removal.FindUnlisted(state, index);
            state = SweepPlan.AddUnlisted(state, index, intact);
            state = SweepPlan.DropDamaged(state, index, damaged);
        }

        return state;
    }

    /// <summary>Makes the change that a user asked for, or returns the reason for refusing the change.</summary>
    private async Task<SweepChange> Change(
        int? trial,
        Requester requester,
        RequestId id,
        Func<CoordinatorState, (CoordinatorState? Next, string? Refusal)> decide
    )
    {
        if (State.Spec is null || trial >= State.Trials.Count)
        {
            return new SweepChange(null);
        }

        if (id.IsAppliedIn(State))
        {
            return new SweepChange(_reader.Summarize());
        }

        var decided = decide(State with { DecidedAt = time.GetUtcNow() });
        var (next, refusal) = decided.Next is { } wanted
            ? OperatorHold.Apply(State, wanted, trial, requester)
            : decided;

        if (next is null)
        {
            return new SweepChange(null, refusal);
        }

        var reopens = State.Phase.HasEnded() && !next.Phase.HasEnded();
        if (reopens && (SweepControl.FindOutdatedMetrics(next, Id) ?? await _trust.FindRefusal(next)) is { } blocker)
        {
            return new SweepChange(null, $"{Id}: {blocker}");
        }

        await Start(id.AddTo(next));
        return new SweepChange(_reader.Summarize());
    }

    /// <summary>Saves a change that a user asked for, and starts the timer unless the sweep has ended.</summary>
    private async Task Start(CoordinatorState next)
    {
        if (!next.Phase.HasEnded())
        {
            // Register the reminder before saving the change. In the other order, a crash between the two steps could leave a saved change that
            // nobody carries out.
            await _timer.RegisterReminder();
        }

        await Write(next);
        _live.NotifyAll(State.Live());
        if (!State.Phase.HasEnded())
        {
            _timer.Start();
        }
    }

    private async Task Write(CoordinatorState next)
    {
        // Remember a request even if it changes nothing now, or its repetition could undo a later one.
        var hasNewRequest = _record.IsKnown && !ReferenceEquals(State.AppliedRequests, next.AppliedRequests);
        if (!hasNewRequest && !SweepPlan.IsDecision(State, next))
        {
            return;
        }

        var before = State;
        var hasNewPhase = next.Spec is not null && (before.Spec is null || before.Phase != next.Phase);
        using var span = hasNewPhase || next.Trace != before.Trace ? BeginSpan(next) : null;
        try
        {
            await _record.Write(next.Trace == before.Trace || span is null ? next : next with { Trace = span.Id });
        }
        catch (Exception e) when (Blocker.FromException(e) is null)
        {
            // Another silo runs a coordinator of this sweep too, and wrote first.
            // Deactivate this grain, so that its next activation reads the new state.
            DeactivateOnIdle();
            throw;
        }

        CountState();
        if (hasNewPhase)
        {
            var level = next.Phase == SweepPhase.Failed ? LogLevel.Error : LogLevel.Information;
            log.Log(level, "{Sweep}: {Phase}, {Reason}", Id, ClusterTelemetry.ToSnakeCase(next.Phase), next.Reason);
        }
    }

    private Activity? BeginSpan(CoordinatorState state) =>
        Traces
            .Begin($"sweep {ClusterTelemetry.ToSnakeCase(state.Phase)}", state.Trace)
            ?.SetTag("divco.sweep.id", Id)
            .SetTag("divco.owner", state.SubmittedBy)
            .SetTag(ClusterTelemetry.Reason, state.Reason)
            .SetStatus(
                state.Phase == SweepPhase.Failed ? ActivityStatusCode.Error : ActivityStatusCode.Unset,
                state.Reason
            );

    private void CountState() =>
        _count.SetState(
            State.Spec is null || State.Phase.HasEnded() ? null : ClusterTelemetry.ToSnakeCase(State.Phase),
            State.SubmittedBy
        );
}
