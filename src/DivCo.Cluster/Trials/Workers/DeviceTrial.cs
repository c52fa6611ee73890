using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Protocol;
using DivCo.Training;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Steps;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Trials;

/// <summary>
/// A trial that trains on a device with libtorch. Its networks and optimizer state (the replica) stay in memory when other workers join or leave.
/// </summary>
internal sealed class DeviceTrial(
    WorkerTicket ticket,
    ComputeDevice device,
    ServerOptions options,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<DeviceTrial> log
) : IDeviceTrial
{
    private readonly CheckpointFolder _checkpoints = new(
        options.GetTrialFolders(TrialId.Parse(ticket.TrialId)).Checkpoints,
        time
    );
    private readonly DatasetRecord _data = new(
        options.GetSweepFolder(TrialId.Parse(ticket.TrialId).Sweep),
        options.DataRoot
    );
    private readonly OutputGate _output = new();
    private ActivationMemory _activations = Choice.Parse<ActivationMemory>(ticket.Resources.ActivationMemory);
    private bool _hasGraphs;
    private volatile string? _graphFailure;
    private TrainingReplica? _replica;
    private TrialEvaluation? _evaluation;
    private string? _notEvaluated;
    private QuorumCommit? _held;
    private Prepare? _assignment;

    public WorkerTicket Ticket => ticket;

    public Obstacle? Obstacle => _output.Obstacle is { } text ? new Obstacle(text) : null;

    public string? Warning =>
        (_graphFailure, _replica?.Dataset.Warning) switch
        {
            ({ } reason, _) => $"trains without CUDA graphs: {reason}",
            (_, { } reason) => $"gets its images slowly: {reason}",
            _ => null,
        };

    public long Updates => _replica?.Updates ?? 0;

    public string? Reading { get; private set; } = "";

    public void Notify() => ReportSender.Notify(grains, ticket.TrialId);

    /// <summary>
    /// Loads the data set and creates the networks early, while the trial's other workers may
    /// still be training. Otherwise, they would have to wait for this when the worker joins them.
    /// </summary>
    public void Preload(CancellationToken cancel)
    {
        try
        {
            GetOrCreateReplica(cancel);
        }
        catch (Exception e)
        {
            // The next action needs the networks too. It will fail with the same error and report it.
            log.LogDebug(e, "{Trial}: cannot prepare the device", ticket.TrialId);
        }
    }

    public IDisposable ShareState(string deviceId, uint epoch)
    {
        var replica = _replica!;
        return hub.OfferState(ticket.TrialId, epoch, new StateOffer(deviceId, replica.StateBytes, replica.Encode()));
    }

    public DeviceExit Execute(
        QuorumAction action,
        Prepare assignment,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        _assignment = assignment;
        try
        {
            return action switch
            {
                QuorumAction.Train => Train(assignment, stopRequested, abort),
                QuorumAction.Receive => Receive(assignment.Source, assignment.Epoch, abort),
                _ => Load(assignment.Source, assignment.Epoch, abort),
            };
        }
        catch (OperationCanceledException) when (abort.IsCancellationRequested)
        {
            return new DeviceExit(QuorumExit.Halted, GetLastCommit(assignment.Epoch), "halted by the trial");
        }
        catch (PeerLostException e)
        {
            return new DeviceExit(QuorumExit.PeerLost, GetLastCommit(assignment.Epoch), e.Message, e.Member);
        }
        catch (TrainingConfigException e) when (e.InnerException is not (IOException or UnauthorizedAccessException))
        {
            Dispose();
            return new DeviceExit(QuorumExit.Refused, null, e.Message);
        }
        catch (EvaluationException e)
        {
            Dispose();
            return new DeviceExit(QuorumExit.Refused, null, $"evaluation: {e.Message}");
        }
        catch (DivergedException e)
        {
            Dispose();
            return new DeviceExit(QuorumExit.Refused, null, e.Message);
        }
        catch (Exception e)
        {
            log.LogError(e, "{Trial} failed", ticket.TrialId);
            if (DeviceFailure.FindLoss(device.ThrowIfLost) is { } loss)
            {
                RestartServer($"{device} of {assignment.Member.Silo} no longer works in its process ({loss})");
            }

            var shards = _replica is { Config: var config }
                ? ShardRanges
                    .For(
                        config.DataShards * config.NegativeShards,
                        assignment.Members.Count,
                        Math.Max(0, assignment.Rank)
                    )
                    .Count
                : 0;
            Dispose();
            if (_hasGraphs && DeviceFailure.IsOutOfMemory(e))
            {
                OnGraphTested("they left too little of the GPU's memory");
                return new DeviceExit(QuorumExit.Failed, null, "out of GPU memory; retrying without CUDA graphs");
            }

            (var exit, var reason, _activations) = DeviceFailure.Classify(e, shards, _activations);
            return new DeviceExit(exit, null, reason);
        }
    }

    public void Save()
    {
        // Without the trial's folder, the sweep was deleted.
        if (
            _held is not { Epoch: > 0, Updates: > 0 } held
            || !Directory.Exists(Path.GetDirectoryName(_checkpoints.Root))
        )
        {
            return;
        }

        try
        {
            var perStep = Tasks.UpdatesPerStep(ticket.Trial);
            if (IsSavedByOthers((int)((held.Updates + perStep - 1) / perStep), held.Epoch))
            {
                return;
            }

            var self = _assignment!.Member;
            var quorum = new Quorum(ticket.TrialId, held.Epoch, [self.Id], [self.Exchange]);
            using var alone = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, CancellationToken.None);

            // The shards of the other workers may not fit into this device's memory at once.
            var activations = _assignment.Members.Count > 1 ? ActivationMemory.OneShard : _activations;
            var saved = TrainingLoop.SaveAlone(CreateRun(alone) with { ActivationMemory = activations });
            log.LogInformation("{Trial}: {Device} saved {Name} before it left", ticket.TrialId, self.Id, saved.Name);
        }
        catch (Exception e)
        {
            log.LogWarning("{Trial}: cannot save {State}: {Message}", ticket.TrialId, held, e.Message);
        }
    }

    public void Dispose()
    {
        _replica?.Dispose();
        (_replica, _held) = (null, null);
    }

    /// <summary>Ends this process, which asks for a restart. First notifies the trial, which would otherwise count a crash without a cause.</summary>
    private void RestartServer(string cause)
    {
        var report = grains.GetGrain<ITrialReports>(ticket.TrialId).ReportCrash(cause);
        report
            .WaitAsync(TimeSpan.FromSeconds(5), time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing)
            .GetAwaiter()
            .GetResult();
        Supervisor.RequestRestart(cause, canSave: false);
    }

    private DeviceExit Train(Prepare assignment, Func<bool> stopRequested, CancellationToken abort)
    {
        _held = _held! with { Epoch = assignment.Source.Commit.Epoch };
        var members = assignment.Members.Select(member => member.Id).ToList();
        var quorum = new Quorum(
            ticket.TrialId,
            assignment.Epoch,
            members,
            [.. assignment.Members.Select(member => member.Exchange)]
        );
        using var communicator = hub.Join(quorum, assignment.Rank, ExchangeTimeouts.Default, abort);
        using var reports = new ReportSender(
            grains.GetGrain<ITrialReports>(ticket.TrialId),
            ticket.TrialId,
            assignment.Epoch,
            _output,
            time,
            log
        );
        if (assignment.Rank == 0)
        {
            reports.Resend(_replica!.RecentReports);
        }

        var outcome = Run(
            CreateRun(communicator) with
            {
                Report = reports.EnqueueStep,
                CheckpointWritten = reports.EnqueueCheckpoint,
                StopRequested = stopRequested,
            },
            reports,
            abort
        );
        reports.Flush(abort);
        return outcome.Stopped
            ? new DeviceExit(
                QuorumExit.Stopped,
                GetLastCommit(assignment.Epoch),
                $"stopped as requested, after step {outcome.Step}"
            )
            : new DeviceExit(
                QuorumExit.Completed,
                GetLastCommit(assignment.Epoch),
                $"finished {CountText.Format(outcome.Step, "step")}"
            );
    }

    private void OnGraphTested(string? failure)
    {
        (_hasGraphs, _graphFailure) = (failure is null, failure);
        if (failure is not null)
        {
            log.LogWarning("{Trial}: {Device} {Warning}", ticket.TrialId, _assignment!.Member.Id, Warning);
            Notify();
        }
    }

    /// <summary>Returns a run that reports nothing and never stops early.</summary>
    private TrainingRun CreateRun(Communicator communicator) =>
        new()
        {
            Replica = _replica!,
            ActivationMemory = _activations,
            UsesGraphs = _graphFailure is null && ticket.Resources is not { HasCudaGraphs: true, CudaGraphs: false },
            GraphTested = OnGraphTested,
            Communicator = communicator,
            Checkpoints = _checkpoints,
            SamplesFolder = options.GetTrialFolders(TrialId.Parse(ticket.TrialId)).Samples,
            TrialHash = ticket.TrialHash,
            Trial = TrialFile.Write(ticket.Trial),
            Evaluation = _evaluation,
            NotEvaluated = _notEvaluated,
            Report = _ => { },
            CheckpointWritten = _ => { },
            CheckpointUnreadable = e =>
                log.LogWarning("{Trial}: a checkpoint gets no metrics: {Message}", ticket.TrialId, e.Message),
            Output = _output,
            StopRequested = () => false,
            EndsAfter = options.StopAfterStep,
        };

    /// <summary>
    /// Returns true if the folder has this checkpoint or a newer one. If all workers of a trial shut down at once, one of them should write it, and
    /// not all of them over the same network. So lower ranks go first, and a worker waits up to ten seconds for another one that has begun.
    /// </summary>
    private bool IsSavedByOthers(int step, uint epoch)
    {
        var turn = TimeSpan.FromMilliseconds(250) * Math.Clamp(_assignment!.Rank, 0, 8);
        var start = time.GetTimestamp();
        while (!_checkpoints.HasReached(step, epoch))
        {
            var patience = _checkpoints.HasBegun(step, epoch) ? TimeSpan.FromSeconds(10) : turn;
            if (time.GetElapsedTime(start) >= patience)
            {
                return false;
            }

            Task.Delay(TimeSpan.FromMilliseconds(50), time).GetAwaiter().GetResult();
        }

        return true;
    }

    /// <summary>
    /// Trains the trial. If a loss becomes NaN or infinite, rank 0 reports the last losses
    /// and fails, which ends the trial. The other ranks wait until the trial cancels them.
    /// </summary>
    private static TrainingOutcome Run(TrainingRun run, ReportSender reports, CancellationToken abort)
    {
        try
        {
            return TrainingLoop.Run(run, abort);
        }
        catch (DivergedException)
        {
            if (run.Communicator.Rank == 0)
            {
                reports.Flush(abort);
            }
            else
            {
                abort.WaitHandle.WaitOne();
                abort.ThrowIfCancellationRequested();
            }

            throw;
        }
    }

    private DeviceExit Receive(QuorumSource source, uint epoch, CancellationToken abort)
    {
        var replica = GetOrCreateReplica(abort);
        var member = source.Member!;
        using var state = hub.FetchState(
            ticket.TrialId,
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
                _held,
                $"rejected the state of {member.Id}: {e.Message}",
                member.Id
            );
        }

        _held = source.Commit;
        return new DeviceExit(QuorumExit.Received, _held, $"received {source}");
    }

    private DeviceExit Load(QuorumSource source, uint epoch, CancellationToken abort)
    {
        var replica = GetOrCreateReplica(abort);
        if (ticket.Resources.Elastic is null)
        {
            CheckMemory(replica.Config, _assignment!.Members.Count(member => member.Silo == options.Name));
        }

        if (source.Checkpoint is null && ticket.Trial.HasOrigin)
        {
            StartFromSource(replica);
        }
        else if (source.Checkpoint is null && replica.Updates > 0)
        {
            replica.Reset();
        }

        try
        {
            var sha256 = source.Checkpoint is { } checkpoint
                ? replica.Load(_checkpoints, checkpoint.Name, ticket.TrialHash)
                : replica.Sha256();
            _held = source.Commit with { Sha256 = sha256 };
        }
        catch (CheckpointException e) when (source.Checkpoint!.IsVerifiedByLoading(epoch))
        {
            // This isn't the worker's failure, and its own state may now be the newest one.
            return new DeviceExit(QuorumExit.PeerLost, _held, $"rejected {source}: {e.Message}");
        }

        return new DeviceExit(QuorumExit.Received, _held, $"ready to train from {source}");
    }

    private void StartFromSource(TrainingReplica replica)
    {
        var (sweep, origin) = (options.GetSweepFolder(TrialId.Parse(ticket.TrialId).Sweep), ticket.Trial.Origin);
        try
        {
            var folder = Path.Combine(new SweepFolder(sweep).Sources, origin);
            var taken = replica.StartFrom(new SourceCheckpoint(folder, origin, replica.Config, replica.Dataset));
            log.LogInformation("{Trial} {Taken}", ticket.TrialId, taken);
            grains.GetGrain<ITrialReports>(ticket.TrialId).ReportStart(taken).Ignore();
        }
        catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
        {
            throw new TrainingConfigException(
                $"the checkpoint that this trial starts from can't be used: {e.Message}; restore it, or start a new trial from another one"
            );
        }
    }

    private TrainingReplica GetOrCreateReplica(CancellationToken cancel)
    {
        if (_replica is null)
        {
            var config = TrainingConfig.Parse(ticket.Trial, options.NetworkFile);
            CheckMemory(config, workers: 1);
            var dataset = OpenImages(config, cancel);
            if (dataset.Warning is { } warning)
            {
                log.LogWarning("{Trial} gets its images slowly: {Warning}", ticket.TrialId, warning);
            }

            if (dataset.Skipped is { Count: > 0 } skipped)
            {
                log.LogWarning(
                    "{Trial}: skipping {Count} unusable images: {Files}",
                    ticket.TrialId,
                    skipped.Count,
                    string.Join(", ", skipped)
                );
            }

            _replica = new TrainingReplica(config, dataset, device);
        }

        return _replica;
    }

    /// <summary>Opens the training images and the test images, and returns the training images.</summary>
    private Dataset OpenImages(TrainingConfig config, CancellationToken cancel)
    {
        try
        {
            using var progress = new ReadingScope(text => Reading = text, TimeSpan.FromSeconds(2), cancel);
            var dataset = _data.Open(config, Split.Train);
            ReadEvaluation(config);
            return dataset;
        }
        finally
        {
            Reading = null;
        }
    }

    private void CheckMemory(TrainingConfig config, int workers) =>
        TrialMemory
            .Estimate(config)
            .ThrowIfAbove(options.Devices.Max(slot => slot.Gpu?.MemoryBytes), HostMemory.Bytes, workers);

    /// <summary>Reads the evaluation settings. If there are no test images, the trial trains without evaluation.</summary>
    private void ReadEvaluation(TrainingConfig config)
    {
        try
        {
            _evaluation = TrialEvaluation.Parse(
                ticket.Trial,
                () => _data.Open(config, Split.Test),
                options.FeatureNets,
                options.NetworkFile
            );
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            _notEvaluated = e.Message;
            log.LogWarning("{Trial}: training without evaluation: {Reason}", ticket.TrialId, e.Message);
        }
    }

    /// <summary>
    /// Returns the last update in this worker's training state, with the state's hash. Null if the worker
    /// has no state. Updates since the previous call belong to the quorum epoch <paramref name="epoch"/>.
    /// </summary>
    private QuorumCommit? GetLastCommit(uint epoch)
    {
        if (_replica is { } replica && _held is { } before && replica.Updates != before.Updates)
        {
            _held = new QuorumCommit(epoch, replica.Updates, replica.Sha256());
        }

        return _held;
    }
}
