using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Options;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Trials;

/// <summary>A trial that trains on a real device. Its networks and optimizer state (the replica) stay in memory when other workers join or leave.</summary>
internal abstract class DeviceTrial(
    WorkerTicket ticket,
    LocalDevice owner,
    ServerOptions options,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger log
) : WorkerTrial(ticket, hub, grains, time, log)
{
    /// <summary>Time that the worker waits for the trial's grain to record a failure.</summary>
    private static readonly TimeSpan _reportDeadline = TimeSpan.FromSeconds(5);

    /// <summary>The skips that this worker has reported. A lost peer ends its sender, which may not have delivered all of them.</summary>
    private IReadOnlyList<TrialSkip> _skips = [];

    private readonly TrialFolders _folders = options.GetTrialFolders(TrialId.Parse(ticket.TrialId));
    private readonly CheckpointFolder _checkpoints = new(
        options.GetTrialFolders(TrialId.Parse(ticket.TrialId)).Checkpoints,
        time,
        ticket.GetClaim(options)
    );

    private readonly StartingPoint _start = new(ticket, options, time, log);
    private readonly RoomGauge _room = new(time);

    private volatile bool _isPreloading = true;

    /// <summary>0 if it's unknown. Other threads read it, so they mustn't ask the replica.</summary>
    private double _stepsPerEpoch;

    /// <summary>Null while the worker doesn't train.</summary>
    private volatile StepFlag? _stepFlag;
    private volatile bool _awaitsFirstRank;

    public override bool IsPreloading => _isPreloading;

    public override double? StepsPerEpoch => _stepsPerEpoch > 0 ? _stepsPerEpoch : null;

    public override bool AwaitsExplanation => _awaitsFirstRank;

    public override bool IsInStep => _stepFlag?.IsInStep == true;

    public override int? Room => _room.Workers;

    public override string? Warning =>
        FindWarnings().ToList() is [_, ..] warnings ? string.Join("; it ", warnings) : null;

    public override long Updates => Replica?.Updates ?? 0;

    public override string? Reading => _start.Progress;

    /// <summary>Null until an action needs it, and after a failure.</summary>
    protected Replica? Replica { get; private set; }

    protected override bool HasWholeState => Replica?.HasWholeState != false;

    protected LocalDevice Owner => owner;

    protected ServerOptions Options => options;

    private ActivationMemory Activations => Choice.Parse<ActivationMemory>(Resources.ActivationMemory);

    /// <summary>
    /// Loads the data set and creates the networks early, while the trial's other workers may
    /// still be training. Otherwise, they would have to wait for this when the worker joins them.
    /// </summary>
    public override void Preload(CancellationToken cancel)
    {
        try
        {
            GetOrCreateReplica(cancel);
        }
        catch (Exception e)
        {
            // The next action needs the networks too. It will fail with the same error and report it.
            Log.LogDebug(e, "{Trial}: cannot prepare the device", Ticket.TrialId);
        }

        _isPreloading = false;
    }

    public override IDisposable ShareState(string deviceId, uint epoch)
    {
        var replica = Replica!;
        return Hub.OfferState(
            Ticket.TrialId,
            epoch,
            new StateOffer(deviceId, replica.CountStateBytes(), replica.Encode())
        );
    }

    public override void Save()
    {
        var hasLostFolder = Ticket.GetClaim(options)?.Check().IsLost == true;
        if (Held is not { Epoch: > 0, Updates: > 0, IsDisputed: false } held || hasLostFolder)
        {
            return;
        }

        try
        {
            SaveNewestStep(held.Epoch);
        }
        catch (Exception e)
        {
            Log.LogWarning("{Trial}: cannot save {State}: {Message}", Ticket.TrialId, held, e.Message);
        }
    }

    public override void Dispose()
    {
        Replica?.Dispose();
        Replica = null;
        base.Dispose();
    }

    protected override DeviceExit TakeState(QuorumSource source, uint epoch, CancellationToken abort)
    {
        var replica = GetOrCreateReplica(abort);
        return source.Member is null ? Load(replica, source, epoch, abort) : Receive(replica, source, epoch, abort);
    }

    /// <summary>Trains the trial. If the training diverges, rank 0 reports the last losses, and fails.</summary>
    protected override TrainingOutcome Train(
        Communicator communicator,
        ReportSender reports,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        reports.Resend(communicator.Rank == 0 ? Replica!.RecentReports : []);
        _skips = SkipList.Truncate(_skips, Updates, TaskKinds.UpdatesPerStep(Ticket.Trial));
        reports.EnqueueSkips(_skips);

        var replica = Replica!;
        var run = CreateRun(communicator) with
        {
            Report = report =>
            {
                reports.EnqueueStep(report);
                _room.Measure(replica, Resources);
                if (report.Step == Ticket.Trial.Steps && MetricWarnings.FindNoGradient(report.Metrics) is { } warning)
                {
                    Warn(warning);
                }
            },
            WaitForReports = reports.WaitForLosses,
            StartMeasured = Ticket.Trial.HasOrigin ? reports.EnqueueStep : null,
            Skipped = report =>
            {
                var skip = SkipList.ToMessage(report);
                _skips = SkipList.Merge(_skips, [skip]);
                reports.EnqueueSkips(_skips.Where(skip.Equals));
            },
            CheckpointWritten = checkpoint =>
                reports.EnqueueCheckpoint(replica.IsInexact ? MarkIfKept(checkpoint) : checkpoint),
            StopRequested = stopRequested,
            IsOutOfTime = () => Latest.IsOutOfTime,
            Halt = Halt,
            Patience = Ticket.FindPatience(),
            Goals = Ticket.Goals,
            Keeps = Ticket.FindKeepRule(),

            // The last checkpoint is at most one interval old, and rank 0 computes the shards of all ranks.
            RecomputationTime = Ticket.IsInSearch
                ? TimeSpan.Zero
                : TimeSpan.FromMinutes(2 * options.Settings.RecoveryMinutes),
        };
        _room.Reset();
        if (communicator.Rank == 0)
        {
            _room.Measure(replica, Resources); // the first report may be far away
        }

        _stepFlag = run.StepFlag;
        try
        {
            return TrainingLoop.Run(run, abort);
        }
        catch (DivergedException)
        {
            LeaveFailureToFirstRank(communicator, abort);
            reports.Flush(abort);
            throw;
        }
        finally
        {
            _stepFlag = null;
        }
    }

    /// <summary>
    /// Lets only rank 0 go on after a failure that all ranks have met. The first rank that fails ends the trial, so the others wait until that cancels
    /// them.
    /// </summary>
    protected void LeaveFailureToFirstRank(Communicator communicator, CancellationToken abort)
    {
        if (communicator.Rank == 0)
        {
            return;
        }

        _awaitsFirstRank = true;
        abort.WaitHandle.WaitOne();
        _awaitsFirstRank = false;
        abort.ThrowIfCancellationRequested();
    }

    protected override string ComputeSha256() => Replica!.Sha256();

    protected override (QuorumExit Exit, string Reason) Classify(Exception failure)
    {
        if (SharedFailures.FindUnfitness(failure) is { } unfitness)
        {
            ReportLack(unfitness.Lack!, unfitness.IsFailedUpgrade);
        }

        return Fitness?.Lack is { } lack
            ? (QuorumExit.Interrupted, lack)
            : SharedFailures.Classify(failure) ?? ClassifyFault(failure);
    }

    /// <summary>Like <see cref="Classify"/>, for a failure that the trial's settings and files don't explain.</summary>
    protected abstract (QuorumExit Exit, string Reason) ClassifyFault(Exception failure);

    /// <param name="trial">The settings from which <paramref name="config"/> was read.</param>
    protected abstract Replica CreateReplica(TrialSpec trial, TrainingConfig config, CancellationToken cancel);

    /// <summary>Records what this machine lacks. The trial then leaves this server, and tries others.</summary>
    protected void ReportLack(string lack, bool isFailedUpgrade = false)
    {
        Log.LogWarning("{Trial}: {Device} can't train it: {Lack}", Ticket.TrialId, owner.Device.Id, lack);
        Fitness = new() { Lack = lack, IsFailedUpgrade = isFailedUpgrade };
    }

    /// <summary>Saves the step that the worker is in.</summary>
    protected virtual void SaveNewestStep(uint epoch) => SaveAlone(epoch);

    /// <summary>Describes a failure of the current action. Call it before the replica is disposed.</summary>
    protected WorkerFailure DescribeFailure(string cause) =>
        new(Assignment?.Epoch ?? 0, Math.Max(Updates, Assignment?.Source.Commit.Updates ?? 0), cause)
        {
            Workers = Assignment?.Members.Count ?? 1,
        };

    /// <summary>
    /// Names this device in a failure, so that the next try takes another one. After a lack of memory, that only helps if other programs use this one.
    /// </summary>
    protected WorkerFailure AvoidDevice(WorkerFailure failure)
    {
        var mayHelp = failure.MemoryAdvice is null || Owner.Gpu?.ReadTakenBytes(Owner.Compute) > 0;
        return mayHelp ? failure with { DeviceId = Owner.Device.Id } : failure;
    }

    protected string AdviseMemory() =>
        TrainingWay.Of(Ticket.Trial).AdviseMemory(Ticket.Trial, Resources, Assignment!.Members.Count);

    /// <summary>Waits until the trial has recorded a report. If that fails or takes too long, the worker goes on without it.</summary>
    protected void Deliver(Task report)
    {
        try
        {
            report.WaitAsync(_reportDeadline, Time).GetAwaiter().GetResult();
        }
        catch (Exception e)
        {
            Log.LogWarning(
                "{Trial}: cannot report a failure of {Device}: {Message}",
                Ticket.TrialId,
                owner.Device.Id,
                e.Message
            );
        }
    }

    protected virtual IEnumerable<string> FindWarnings() => [];

    protected void SaveAlone(uint epoch)
    {
        var perStep = TaskKinds.UpdatesPerStep(Ticket.Trial);
        var step = (int)((Updates + perStep - 1) / perStep);
        if (SavingTurn.IsTakenByOthers(_checkpoints, step, epoch, Assignment!.Rank, Time))
        {
            return;
        }

        var self = Assignment.Member;
        var quorum = new Quorum(Ticket.TrialId, epoch, [self.Id], [self.Exchange]);
        using var alone = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, CancellationToken.None);

        // The shards of the other workers may not fit into this device's memory at once.
        var activations = Assignment.Members.Count > 1 ? ActivationMemory.OneShard : Activations;
        var saved = TrainingLoop.SaveAlone(CreateRun(alone) with { ActivationMemory = activations });
        Log.LogInformation("{Trial}: {Device} saved {Name} before it left", Ticket.TrialId, self.Id, saved.Name);
    }

    /// <summary>Returns a run that reports nothing and never stops early.</summary>
    protected virtual TrainingRun CreateRun(Communicator communicator) =>
        new()
        {
            Replica = Replica!,
            ActivationMemory = Activations,
            Communicator = communicator,
            Checkpoints = _checkpoints,
            SamplesFolder = _folders.Samples,
            TrialHash = Ticket.TrialHash,
            Trial = TrialFile.Write(Ticket.Trial),
            UnmeasuredUntil = Latest.UnmeasuredUntil,
            Report = _ => { },
            CheckpointWritten = _ => { },
            CheckpointUnreadable = e =>
                Log.LogWarning("{Trial}: a checkpoint gets no metrics: {Message}", Ticket.TrialId, e.Message),
            Output = Output,
            RecoveryInterval = TimeSpan.FromMinutes(options.Settings.RecoveryMinutes),
            ExplanationTime = TimeSpan.FromMinutes(Math.Min(1, options.Patience.TotalMinutes / 5)),
            StartFromSource = () => _start.StartFromSource(Replica!, Warn),
            StopRequested = () => false,
            EndsAfter = Ticket.PauseStep ?? options.StopAfterStep,
        };

    /// <summary>Marks a kept checkpoint as inexact in its report. A trial without further steps saves none that could say so.</summary>
    private static WrittenCheckpoint MarkIfKept(WrittenCheckpoint checkpoint) =>
        checkpoint.Manifest.KeptFrom is null
            ? checkpoint
            : checkpoint with
            {
                Manifest = checkpoint.Manifest with { Inexact = true },
            };

    /// <summary>Throws if this machine can't hold the replicas of so many workers.</summary>
    private void CheckMemory(TrainingConfig config, int workers)
    {
        var gpuBytes = options.Devices.Max(slot => slot.Gpu?.MemoryBytes);
        TrainingHalf.Of(Ticket.Trial).CheckMemory(config, gpuBytes, workers);
        Replica?.CheckMemory(workers, WorkerCount.IsRange(Resources) ? null : Assignment?.Members.Count);
    }

    private DeviceExit Receive(Replica replica, QuorumSource source, uint epoch, CancellationToken abort)
    {
        var member = source.Member!;
        using var state = Hub.FetchState(
            Ticket.TrialId,
            epoch,
            member.Id,
            member.Exchange,
            ExchangeTimeouts.Default,
            abort
        );
        try
        {
            replica.Receive(state, state.Length, source.Commit.Updates, source.Commit.Sha256, abort);
        }
        catch (InvalidDataException e)
        {
            return new DeviceExit(
                QuorumExit.PeerLost,
                Held,
                $"rejected the state of {member.Id}: {e.Message}",
                member.Id
            );
        }

        Held = source.Commit;
        return new DeviceExit(QuorumExit.Received, Held, $"received {source}");
    }

    private DeviceExit Load(Replica replica, QuorumSource source, uint epoch, CancellationToken abort)
    {
        var here = Assignment!.Members.Count(member => member.Silo == options.Name);
        CheckMemory(replica.Config, here);

        if (source.Checkpoint is null && Ticket.Trial.HasOrigin)
        {
            _start.StartFromSource(replica, Warn);
        }
        else if (source.Checkpoint is null && (replica.Updates > 0 || !HasWholeState))
        {
            replica.Reset();
        }

        try
        {
            var sha256 = source.Checkpoint is { } checkpoint
                ? LoadCheckpoint(replica, checkpoint.Name, abort)
                : replica.Sha256();
            Held = source.Commit with { Sha256 = sha256 };
        }
        catch (CheckpointException e) when (source.Checkpoint!.IsVerifiedByLoading(epoch))
        {
            // This isn't the worker's failure, and its own state may now be the newest one.
            return new DeviceExit(QuorumExit.PeerLost, Held, $"rejected {source}: {e.Message}");
        }

        return new DeviceExit(QuorumExit.Received, Held, $"ready to train from {source}");
    }

    /// <summary>Returns the hash of the loaded state.</summary>
    private string LoadCheckpoint(Replica replica, string name, CancellationToken abort)
    {
        var checkpoint = _checkpoints.Find(name, Ticket.TrialHash);
        var doubt = _start.CheckBuild(replica, _checkpoints, checkpoint, () => Held = null, Warn, abort);
        if (doubt is not null && !Latest.Inexact)
        {
            throw BuildCheck.CreateRefusal(checkpoint.Manifest, doubt);
        }

        return replica.Load(_checkpoints, name, Ticket.TrialHash, Latest.Inexact, isUnproven: doubt is not null);
    }

    private void Warn(string warning) => Grain.ReportWarning(warning).Ignore();

    private Replica GetOrCreateReplica(CancellationToken cancel)
    {
        if (Fitness?.Lack is { } lack)
        {
            throw new TrainingConfigException(lack);
        }

        try
        {
            if (Replica is null)
            {
                var (trial, config) = TrustedTrial.Read(Ticket, options);
                CheckMemory(config, workers: 1);
                Replica = CreateReplica(trial, config, cancel);
                _stepsPerEpoch = Replica.StepsPerEpoch ?? 0;
            }

            return Replica;
        }
        catch (ChildException e) when (e.Fault == ChildFault.Raised && Fitness?.Versions is not null)
        {
            throw; // this machine has had all that the step needs, so a missing file may come back
        }
        catch (Exception e) when (e is DatasetException or ChildException { IsMissing: true })
        {
            ReportLack(e.Message);
            throw;
        }
    }
}
