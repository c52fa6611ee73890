using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using TrialEvent = DivCo.Api.V1.TrialEvent;
using TrialSkip = DivCo.Api.V1.TrialSkip;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The grain that leads one trial. It polls the trial's devices and workers, lets
/// <see cref="TrialLifecycle"/> decide, saves the decision, and carries it out.
/// </summary>
[ControlPlacement]
[CollectionAgeLimit(Minutes = 2)] // the timer keeps a trial in memory until it ends
internal sealed class TrialGrain(
    [PersistentState("trial")] IPersistentState<TrialState> record,
    ServerOptions options,
    ActiveSilos silos,
    LoggedSweeps logged,
    TimeProvider time,
    ILogger<TrialGrain> log
) : Grain, ITrialGrain
{
    /// <summary>Maximum number of decisions that this grain makes in a row, before it waits for its timer.</summary>
    private const int MaxRounds = 12;

    /// <summary>
    /// Interval at which a trial polls its workers. Trials on a single device use the longer one. Workers,
    /// pool and sweep notify the trial of changes, so polling is only needed to notice that one of them died.
    /// </summary>
    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(500),
        _singleDevicePeriod = TimeSpan.FromSeconds(1);

    private readonly NotificationPace _pace = new(time);
    private TrialId _id;
    private TrialMeter _meter = null!;
    private TrialTrace _trace = null!;
    private TrialMetrics _metrics = null!;
    private TrialEnvironment _environment = null!;
    private IGrainTimer? _timer;
    private TrialDecision? _lastDecision;
    private Blocker? _writeBlocker;
    private TrialTimes _times = null!;
    private ProgressWatch _progress = null!;

    /// <summary>The timestamp and the reported step at which <see cref="_progress"/> was last updated.</summary>
    private (long At, int Step) _watched;

    private TrialState State => record.State;

    private TrialStatus CurrentStatus =>
        TrialStatus.Create(State, _lastDecision, _writeBlocker, _environment.CheckpointWarning);

    public override async Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _id = TrialId.Parse(this.GetPrimaryKeyString());
        _meter = new TrialMeter(_id, time);
        _trace = new TrialTrace(_id, time, log);
        await Open(State.Order?.Identity);
        log.LogInformation("{Trial} is led by this server", _id);
        if (State.Order is not null && !State.Phase.HasEnded())
        {
            StartTimer();
        }
    }

    public override Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        _meter.StopCounting();
        _metrics.Close();
        return Task.CompletedTask;
    }

    public async Task<TrialReport> Advance(TrialOrder order)
    {
        var isNewSweep = State.Order is null || TrialLifecycle.IsOfOtherSweep(State, order);
        if (isNewSweep && !await TryJoinSweep(order.Identity))
        {
            return TrialReport.None;
        }

        var before = State.Order;
        await Write(TrialLifecycle.ApplyOrder(State, order));
        var wasDetached = _timer is null && !State.Phase.HasEnded();
        if (
            wasDetached
            || before?.Run != State.Order!.Run
            || before.TrialHash != State.Order.TrialHash
            || (before.Stop != order.Stop && !State.Phase.HasEnded())
        )
        {
            StartTimer();
            await RunTurn();
        }

        return await Status();
    }

    public Task<TrialReport> Status()
    {
        var report = TrialReport.Create(State, CurrentStatus, _metrics, GetTimes());
        return Task.FromResult(report with { StepsPerEpoch = _environment.StepsPerEpoch });
    }

    public Task<IReadOnlyList<TrialEvent>> Events(string? identity) =>
        Task.FromResult(State.Order?.Identity == identity ? State.Events : []);

    public async Task<bool> DeleteRecord()
    {
        var exists = record.RecordExists;
        if (exists && State.Order?.Identity is not null && (await _environment.CheckFolder()).IsOwn)
        {
            return false; // an outdated coordinator must not delete the trial of a new sweep
        }

        if (exists)
        {
            await Detach("its sweep was deleted");
            await record.ClearStateAsync();
        }

        DeactivateOnIdle();
        return exists;
    }

    public async Task<Blocker?> Report(
        uint epoch,
        (int Step, Dictionary<string, double> Metrics)[] losses,
        Dictionary<int, Dictionary<string, double>>? validations = null
    )
    {
        CountTime();
        if (!TrialLifecycle.AcceptsReports(State, epoch))
        {
            return null;
        }

        var firstStep = State.Order is { } order ? StartFields.GetFirstStep(order.Trial) : 0;
        var blocker = await Blocker.TryWrite(() => _metrics.AddLosses(epoch, losses, firstStep, validations), log);
        if (losses is [.., var last])
        {
            _meter.RecordReport(State, _metrics, last.Metrics);
        }

        return blocker;
    }

    public async Task<Blocker?> ReportSkips(uint epoch, TrialSkip[] skips) =>
        TrialLifecycle.AcceptsReports(State, epoch)
            ? await Blocker.TryWrite(() => _metrics.AddSkips(skips), log)
            : null;

    public async Task<Blocker?> Propose(uint epoch, CheckpointEntry checkpoint)
    {
        if (!TrialLifecycle.AcceptsReports(State, epoch))
        {
            log.LogWarning(
                "{Trial}: refused the checkpoint {Name} of quorum {Old}, because the current quorum is {New}",
                _id,
                checkpoint.Name,
                epoch,
                State.Quorum.Epoch
            );
            return null;
        }

        checkpoint = RetryLimit.MarkUnmeasured(State, checkpoint);

        // Each quorum reports all checkpoints on disk. Either metrics.jsonl or the record may have one already, so check them separately.
        var blocker = await Blocker.TryWrite(
            async () =>
            {
                await _metrics.Add(epoch, checkpoint);
                await Write(TrialLifecycle.AddProposal(State, checkpoint));
            },
            log
        );

        // After its last checkpoint, the trial ends immediately, and that notifies the sweep anyway.
        if (checkpoint.Step < State.Order!.Trial.Steps && _pace.TryTake())
        {
            NotifySweep();
        }

        return blocker;
    }

    public Task ReportWarning(string warning) => Write(State.AddWarning(warning));

    public Task ReportCarriedState(string warning) => Write(State.ReplaceCarriedWarning(warning));

    public Task ReportRouteFault(string cause) => Write(RouteFallback.Record(State, cause));

    public async Task ReportFailure(WorkerFailure failure)
    {
        await Write(RetryLimit.Count(State, failure, time.GetUtcNow()));
        await Notify();
    }

    public Task Notify() => _timer is null ? Task.CompletedTask : RunTurn();

    /// <summary>Reads the trial's files, and forgets all that this activation knew about them.</summary>
    /// <param name="identity">Identity of the trial's sweep. Null if the trial has no instructions yet.</param>
    private async Task Open(string? identity)
    {
        var folders = options.GetTrialFolders(_id);
        var claim = options.GetClaim(_id.Sweep, identity);
        logged.Add(claim);
        _metrics?.Close();
        _metrics = await TrialMetrics.Open(_id, folders.Metrics, time, claim);
        _environment = new TrialEnvironment(_id, folders, claim, GrainFactory, silos, time);
        _lastDecision = null;
        _progress = new ProgressWatch(options.Patience);
        _watched = (time.GetTimestamp(), _metrics.Step);
        _times = State.Times ?? TrialTimes.Begin(time.GetUtcNow(), hasTrained: State.StartedAt is not null);
        _times = GetTimes(_metrics.ReportedAt);
        _meter.Record(null, State, _metrics);
    }

    /// <summary>
    /// Makes this the trial of the sweep with this identity, and leaves the sweep that had its id before. Returns false if the
    /// folder doesn't have that identity, so that an outdated coordinator can't take the trial back.
    /// </summary>
    private async Task<bool> TryJoinSweep(string? identity)
    {
        var claim = options.GetClaim(_id.Sweep, identity);
        if (claim is not null && !(await Task.Run(claim.Check)).IsOwn)
        {
            return false;
        }

        if (State.Order is not null)
        {
            await Detach("another sweep has its id now");
            record.State = TrialLifecycle.Forget(State);
        }

        await Open(identity);
        return true;
    }

    /// <summary>Gives the trial's devices back, and rests until its sweep sends instructions again.</summary>
    private async Task Detach(string reason)
    {
        var decision = TrialLifecycle.Detach(State, reason);
        await _environment.Execute(decision, State.Lease);
        await Write(decision.Done ?? State);
        _lastDecision = null;
        _meter.StopCounting();
        Rest();
    }

    private void Rest()
    {
        _progress = new ProgressWatch(options.Patience);
        _timer?.Dispose();
        _timer = null;
        _metrics.Close();
    }

    /// <summary>
    /// Makes the trial's next decisions and carries them out. If a write fails, the trial's status shows the problem, and the timer retries.
    /// </summary>
    private async Task RunTurn()
    {
        CountTime();
        try
        {
            await Decide();
            UpdateStatus(_lastDecision, _writeBlocker is { IsRedis: true } ? _writeBlocker : null);
        }
        catch (Exception e) when (Blocker.FromException(e) is { } blocker)
        {
            UpdateStatus(_lastDecision, blocker);
        }
    }

    private async Task Decide()
    {
        if (await _environment.CheckFolder() is { IsLost: true } lost)
        {
            await Detach(lost.Reason);
            return;
        }

        var before = State.Phase;
        _environment.Refresh();
        var shouldContinue = true;
        for (var round = 0; shouldContinue && round < MaxRounds; round++)
        {
            shouldContinue = await DecideOnce();
        }

        if (State is { Phase: var phase, Lease: null } && phase.HasEnded())
        {
            Rest();
        }

        if (State.Phase != before)
        {
            NotifySweep();
        }
    }

    /// <summary>Makes one decision, saves it and carries it out. Returns true if another one may follow at once.</summary>
    private async Task<bool> DecideOnce()
    {
        var found = ResumePoint.IsNeeded(State) ? await ReadFolder() : null;
        var state = State;
        var view = await Observe(found);
        var decision = TrialLifecycle.Next(state, view, QuorumTimeouts.Default);
        if (decision.Cause == QuorumCause.Refused)
        {
            // After a failed audit, the worker saves without a report. Users need that checkpoint even if the trial never goes on.
            await ReadFolder();
            decision = TrialLifecycle.Next(State, view, QuorumTimeouts.Default);
        }

        _progress = _progress.Next(State, view, decision, MeasureTurn());
        UpdateStatus(Explain(decision), _writeBlocker);

        await Write(decision.State);
        _meter.Record(decision.Cause, State.Quorum.Phase);
        if (decision.Commands.Any(command => command is Prepare))
        {
            await _metrics.TruncateToSource(State.Quorum, TaskKinds.UpdatesPerStep(State.Order!.Trial));
        }

        var isNew = await _environment.Execute(decision, state.Lease);

        await Write(decision.Done ?? State);
        return !decision.LeavesPool && (isNew || !ReferenceEquals(state, State));
    }

    /// <summary>Polls the pool and the workers. If the pool doesn't answer, no decision follows, so this method watches the progress.</summary>
    private async Task<TrialView> Observe(FoundCheckpoints? found)
    {
        try
        {
            return await _environment.Observe(State, found);
        }
        catch (Exception e) when (e is TimeoutException or OrleansException && State.Phase == TrialPhase.Running)
        {
            var hasReported = _metrics.Step != _watched.Step;
            _progress = _progress.MissPool(hasReported, MeasureTurn());
            UpdateStatus(Explain(new(State, "")), _writeBlocker);
            throw;
        }
    }

    /// <summary>Returns the time since the last call.</summary>
    private TimeSpan MeasureTurn()
    {
        var elapsed = time.GetElapsedTime(_watched.At);
        _watched = (time.GetTimestamp(), _metrics.Step);
        return elapsed;
    }

    /// <summary>Returns a decision as users see it, and logs the beginning of a stall.</summary>
    private TrialDecision Explain(TrialDecision decision)
    {
        var shown = _progress.Explain(decision);
        if (decision.Blocker is null && shown.Blocker is { } stall && _lastDecision?.Blocker is null)
        {
            log.LogWarning("{Trial} {Stall}", _id, stall.Text);
        }

        return shown;
    }

    /// <summary>Reads the trial's folder, and adds the checkpoints that the record lacks, as if a worker had reported them.</summary>
    private async Task<FoundCheckpoints> ReadFolder()
    {
        var found = await _environment.ReadFolder(State);
        var next = ResumePoint.Adopt(State, found, time.GetUtcNow());
        foreach (var checkpoint in next.Proposals.Except(State.Proposals))
        {
            log.LogInformation("{Trial}: found {Name} in its folder", _id, checkpoint.Name);
            await _metrics.Add(checkpoint.Epoch, checkpoint);
        }

        await Write(next);
        return found;
    }

    private async Task Write(TrialState next)
    {
        if (ReferenceEquals(next, State))
        {
            return;
        }

        var before = State;
        if (TrialLifecycle.IsKnownElsewhere(before, next))
        {
            record.State = next;
            return;
        }

        CountTime();
        BeginTimes(before, next);
        next = next with { Warning = next.Warning ?? before.Warning };
        next = TrialEvents.AddEvents(before, next, _metrics.Step, time.GetUtcNow()) with { Times = _times };
        await Save(before, next);
        _writeBlocker = null;
        _metrics.BumpRevision();
        _meter.Record(before, next, _metrics);
    }

    /// <summary>Starts the times with the first instructions.</summary>
    private void BeginTimes(TrialState before, TrialState next)
    {
        if (before.Order is null && next.Order is { } first)
        {
            // If the trial's record was lost, its sweep may still know the times.
            // Otherwise, existing reports show that the trial has trained before.
            var now = time.GetUtcNow();
            _times = (first.Times ?? TrialTimes.Begin(now, hasTrained: _metrics.Step > 0)) with { Until = now };
        }
    }

    private async Task Save(TrialState before, TrialState next)
    {
        var transition = TrialTransitions.Find(before, next);
        using var span = transition is null ? null : _trace.Begin(transition.Value, before, next);
        var beginsRun = transition == TrialTransition.Requested && span is not null;
        try
        {
            await record.Write(beginsRun ? next with { Trace = span!.Id } : next, DeactivateOnIdle);
        }
        catch (Exception e) when (Blocker.FromException(e) is { } blocker)
        {
            UpdateStatus(_lastDecision, blocker);
            throw;
        }

        if (transition is not null)
        {
            _trace.Record(transition.Value, before, next, span, _environment.CheckpointWarning);
        }
    }

    /// <summary>Adds the time since the last call to the trial's times and to the metrics of this process.</summary>
    private void CountTime()
    {
        var before = _times;
        _times = GetTimes();
        if (State.Order is { } order)
        {
            ClusterTelemetry.CountDeviceTime(_times.DeviceTime - before.DeviceTime, order.Owner, order.Team);
        }
    }

    /// <summary>Returns how the trial has spent its time until now. Changes nothing, because it may be called in the middle of a decision.</summary>
    /// <param name="reportedAt">
    /// The last report that an earlier activation received. Null later on: the first report after a suspension doesn't show that the trial trained meanwhile.
    /// </param>
    private TrialTimes GetTimes(DateTimeOffset? reportedAt = null) =>
        _times.Count(State, _lastDecision?.Blocker ?? _writeBlocker, _metrics.Step, reportedAt, time.GetUtcNow());

    /// <summary>Updates the status that users see. A new status counts as a change of the trial.</summary>
    private void UpdateStatus(TrialDecision? last, Blocker? writeBlocker)
    {
        if (writeBlocker is not null && _writeBlocker is null)
        {
            log.LogWarning("{Trial} {Blocker}", _id, writeBlocker.Text); // log the problem once, not at every retry
        }

        var before = CurrentStatus;
        _lastDecision = last;
        _writeBlocker = writeBlocker;
        _meter.RecordBlocker(State.Phase.HasEnded() ? null : TrialStatus.FindBlocker(last, writeBlocker));
        _meter.RecordConflict(CurrentStatus.Conflict);
        if (last is { IsWaiting: true })
        {
            _trace.RecordWait(State, last.Reason);
        }

        if (CurrentStatus != before)
        {
            _metrics.BumpRevision();
        }
    }

    private void NotifySweep() => GrainFactory.GetGrain<ISweepReports>(_id.Sweep).Notify(_id.Index).Ignore();

    private void StartTimer() =>
        _timer ??= this.RegisterGrainTimer(
            _ => RunTurn(),
            new GrainTimerCreationOptions(
                TimeSpan.Zero,
                State.Order is { Size.Max: 1, WantsGpuForEachShard: false } ? _singleDevicePeriod : _period
            )
            {
                KeepAlive = true,
            }
        );
}
