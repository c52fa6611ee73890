using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Storage;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// One trial on one device, real or simulated. All its actions run on the device's thread. Disposing it frees the memory that it uses there.
/// </summary>
internal abstract class WorkerTrial(
    WorkerTicket ticket,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger log
) : IDisposable
{
    /// <summary>A refusal that the trial has missed, because this worker's peers reported its absence first. The next action repeats it.</summary>
    private DeviceExit? _missedRefusal;

    public WorkerTicket Ticket => ticket;

    /// <summary>The ticket of the trial's last call. Its changes apply from the next action on.</summary>
    public WorkerTicket Latest
    {
        get => field ?? ticket;
        set;
    }

    public Resources Resources => Latest.Resources;

    /// <summary>True if the device must not compute any more until it has restarted. It can still save its state.</summary>
    public virtual bool MustRetire => false;

    /// <summary>Why training is paused, for example because the disk is full. Null if it isn't paused.</summary>
    public Blocker? Blocker => Output.Blocker is { } text ? new Blocker(text) : null;

    /// <inheritdoc cref="QuorumReport.Warning"/>
    public virtual string? Warning => null;

    /// <summary>
    /// Number of updates (optimizer steps of one network) that the device has finished. Other threads may read it while the device trains.
    /// </summary>
    public abstract long Updates { get; }

    /// <inheritdoc cref="QuorumReport.Reading"/>
    public virtual string? Reading => null;

    /// <inheritdoc cref="QuorumReport.Fitness"/>
    public WorkerFitness? Fitness { get; protected set; }

    /// <inheritdoc cref="QuorumReport.StepsPerEpoch"/>
    public virtual double? StepsPerEpoch => null;

    /// <inheritdoc cref="QuorumReport.IsPreloading"/>
    public virtual bool IsPreloading => false;

    /// <inheritdoc cref="QuorumReport.Room"/>
    public virtual int? Room => null;

    /// <summary>True while rank 0 explains a divergence, and this rank only waits. That isn't a stall.</summary>
    public virtual bool AwaitsExplanation => false;

    /// <inheritdoc cref="StepFlag.IsInStep"/>
    public virtual bool IsInStep => false;

    /// <summary>Null if the trial computes in this process.</summary>
    public virtual ChildMonitor? Children => null;

    /// <summary>False if this worker has only some shards' state, or has lost it in the middle of a step.</summary>
    protected virtual bool HasWholeState => true;

    /// <summary>That of the current or last training.</summary>
    protected HaltGate? Halt { get; private set; }

    protected OutputGate Output { get; } = new();

    /// <summary>The last update in the worker's state when its last action ended. Null if the worker has no state.</summary>
    protected QuorumCommit? Held { get; set; }

    /// <summary>The command of the current or last action. Null before the first one.</summary>
    protected Prepare? Assignment { get; private set; }

    protected ITrialReports Grain => grains.GetGrain<ITrialReports>(ticket.TrialId);

    protected ExchangeHub Hub => hub;

    protected TimeProvider Time => time;

    protected ILogger Log => log;

    private bool IsInexact => ticket.Trial is { HasExact: true, Exact: false };

    /// <summary>
    /// Notifies the trial's grain that something changed. The grain then polls its workers immediately, not only at its next regular poll.
    /// </summary>
    public virtual void Notify()
    {
        try
        {
            Grain.Notify().Ignore();
        }
        catch (ObjectDisposedException)
        {
            // This server is shutting down. The trial's grain will poll its workers from another silo.
        }
    }

    /// <summary>Loads the data set and creates the networks before the first action needs them.</summary>
    public virtual void Preload(CancellationToken cancel) { }

    /// <summary>
    /// Lets other workers of the trial copy this worker's state, if they are new or behind. They may copy it until the caller disposes the result.
    /// </summary>
    public virtual IDisposable? ShareState(string deviceId, uint epoch) => null;

    /// <summary>
    /// Saves the worker's state in a checkpoint, unless the trial's folder has that state or a newer one. Needs no other server: the trial finds the
    /// checkpoint when it continues. Errors are logged, and never thrown.
    /// </summary>
    public virtual void Save() { }

    /// <summary>Notifies the trial that the device <see cref="MustRetire"/>, and makes the device or its server restart.</summary>
    public virtual void RequestRestart() { }

    /// <summary>Ends a hang by killing a child process, so that the device's thread fails and goes on. Returns false if that can't help.</summary>
    public virtual bool TryEndHang(TimeSpan limit) => false;

    /// <summary>Notifies the trial that the device's thread hangs, and makes the server restart. Another thread calls this.</summary>
    public virtual void EndHang(uint epoch, TimeSpan limit) { }

    /// <summary>Runs an action and returns how it ended. Errors become part of the result, and are never thrown.</summary>
    public DeviceExit Execute(
        QuorumAction action,
        Prepare assignment,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        Assignment = assignment;
        if (Interlocked.Exchange(ref _missedRefusal, null) is { } missed)
        {
            return missed;
        }

        try
        {
            return RunUntilInterrupted(action, assignment, stopRequested, abort);
        }
        catch (Exception e)
        {
            var (exit, reason) = Classify(e);
            Dispose();
            var result = new DeviceExit(exit, Held, reason);
            _missedRefusal = exit == QuorumExit.Refused && abort.IsCancellationRequested ? result : null;
            return result;
        }
    }

    public virtual void Dispose() => Held = null;

    /// <summary>Copies, loads or creates the state from which a quorum starts, and sets <see cref="Held"/>.</summary>
    protected abstract DeviceExit TakeState(QuorumSource source, uint epoch, CancellationToken abort);

    /// <summary>Trains until the last step, a stop, or the end of the trial's patience.</summary>
    protected abstract TrainingOutcome Train(
        Communicator communicator,
        ReportSender reports,
        Func<bool> stopRequested,
        CancellationToken abort
    );

    /// <summary>Returns the hash of the worker's state.</summary>
    protected abstract string ComputeSha256();

    /// <summary>Decides whether an action that failed may be tried again. The worker's state is discarded afterwards.</summary>
    protected virtual (QuorumExit Exit, string Reason) Classify(Exception failure) =>
        (QuorumExit.Failed, failure.Message);

    /// <summary>Updates <see cref="Held"/> and returns it. Updates since the previous call belong to the current quorum epoch.</summary>
    protected QuorumCommit? GetLastCommit()
    {
        if (!HasWholeState)
        {
            Held = null;
        }

        return Held =
            Held is { } before && before.Updates != Updates
                ? new QuorumCommit(Assignment!.Epoch, Updates, ComputeSha256())
                {
                    Step = Updates / TaskKinds.UpdatesPerStep(Ticket.Trial),
                    MayDiffer = IsInexact,
                }
                : Held;
    }

    /// <summary>Runs an action, and handles the exceptions after which the worker still has its state.</summary>
    private DeviceExit RunUntilInterrupted(
        QuorumAction action,
        Prepare assignment,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        try
        {
            return action == QuorumAction.Train
                ? JoinAndTrain(assignment, stopRequested, abort)
                : TakeState(assignment.Source, assignment.Epoch, abort);
        }
        catch (OperationCanceledException) when (abort.IsCancellationRequested)
        {
            return new DeviceExit(QuorumExit.Halted, GetLastCommit(), "halted by the trial");
        }
        catch (PeerLostException e)
        {
            return new DeviceExit(QuorumExit.PeerLost, GetLastCommit(), e.Message, e.Member);
        }
        catch (GpuOutOfMemoryException e)
        {
            return new DeviceExit(QuorumExit.Interrupted, GetLastCommit(), e.Message);
        }
        catch (DifferentStatesException e)
        {
            Held = GetLastCommit()! with { IsDisputed = true };
            return new DeviceExit(QuorumExit.Interrupted, Held, e.Message);
        }
    }

    private DeviceExit JoinAndTrain(Prepare assignment, Func<bool> stopRequested, CancellationToken abort)
    {
        Held = Held! with { Epoch = assignment.Source.Commit.Epoch };
        var quorum = new Quorum(
            ticket.TrialId,
            assignment.Epoch,
            [.. assignment.Members.Select(member => member.Id)],
            [.. assignment.Members.Select(member => member.Exchange)]
        );
        using var halt = Halt = new HaltGate(time, abort);
        using var communicator = hub.Join(quorum, assignment.Rank, ExchangeTimeouts.Default, halt.Abort);
        using var reports = new ReportSender(Grain, ticket.TrialId, assignment.Epoch, Output, time, log);
        var outcome = Train(communicator, reports, stopRequested, halt.Abort);
        reports.Flush(abort);
        var step = outcome.Step;
        var end = outcome.EarlyEnd ?? $"finished {CountText.Format(step, "step")}";
        return outcome.Stopped
            ? new DeviceExit(QuorumExit.Stopped, GetLastCommit(), $"stopped after step {step}")
            : new DeviceExit(QuorumExit.Completed, GetLastCommit(), end);
    }
}

/// <summary>
/// The result of an action. <paramref name="Held"/> is the last update in the
/// worker's training state after the action. Null if the worker has no state.
/// </summary>
internal sealed record DeviceExit(QuorumExit Exit, QuorumCommit? Held, string Reason, string? LostPeer = null);
