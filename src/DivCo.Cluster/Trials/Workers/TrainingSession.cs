using System.Collections.Concurrent;
using System.Diagnostics;
using DivCo.Cluster.Devices;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Owner of a device's thread, and the only connection between this thread and the grains. The trial's grain sends commands to
/// this session, and gets the worker's reports from it. <see cref="QuorumParticipant"/> decides how the worker reacts to a
/// command. The thread runs one action at a time. An action may block while it waits for other workers, but only up to a deadline.
/// </summary>
internal sealed class TrainingSession : IDisposable
{
    private static readonly TimeSpan _leaveDeadline = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan _idlePeriod = TimeSpan.FromMilliseconds(500);

    private readonly Lock _gate = new();
    private readonly BlockingCollection<(WorkerTrial Trial, Action Run)> _actions = [];
    private readonly ComputeCounter _computations = new();

    /// <summary>
    /// For each trial, the latest quorum epoch for which it has asked this device to halt. The device makes no more updates for earlier epochs.
    /// </summary>
    private readonly Dictionary<(string, string?), uint> _promises = [];

    /// <summary>The answer to a trial's Halt after the device has left. If later reports forgot it, the trial would halt again and again.</summary>
    private readonly Dictionary<(string, string?), QuorumParticipant> _declinedHalts = [];
    private readonly Thread _thread;
    private readonly Device _device;
    private readonly Func<WorkerTicket, WorkerTrial> _open;
    private readonly ILogger<TrainingSession> _log;
    private CancellationTokenSource _abort = new();
    private QuorumParticipant _participant;

    /// <summary>Cancelled when the present trial loses the device.</summary>
    private CancellationTokenSource _preload = new();

    /// <summary>The trial that owns the device. Null if the device is free.</summary>
    private WorkerTrial? _trial;

    /// <summary>Timestamp of the last call from the trial that owns the device.</summary>
    private long _contactedAt;

    /// <summary>Completes when the device is free, and its last state is saved if that was necessary.</summary>
    private TaskCompletionSource _free = new();

    /// <summary>
    /// True if the trial has lost the device, but the device's thread is still busy. The device is freed as soon as the thread has stopped.
    /// </summary>
    private bool _isBeingFreed;

    /// <summary>True if the trial loses the device without having dismissed it. The worker may then have the only copy of the newest state.</summary>
    private bool _mustSave;

    /// <summary>True if the silo is shutting down or about to. The device then accepts no new trial.</summary>
    private bool _isDraining;

    /// <summary>True if the thread has to stop after its current step.</summary>
    private volatile bool _stopRequested;

    /// <summary>
    /// While this object exists, other workers may copy this worker's state. Disposing it ends this permission. Null if they may not copy the state.
    /// </summary>
    private IDisposable? _sharedState;

    private string? _loggedWarning;

    /// <summary>The trial for which the thread works now, which may have lost the device already. Null while the thread is idle.</summary>
    private volatile WorkerTrial? _busyFor;

    private volatile int _finishedActions;

    /// <inheritdoc cref="TrialRetries.Hangs"/>
    private int _hangs;

    /// <inheritdoc cref="WorkerTicket.Stop"/>
    private bool _isStopping;

    /// <summary>Null until the present trial is first watched.</summary>
    private volatile StallWatch? _watch;

    /// <summary>True if the thread hangs, so that nobody waits for it any more.</summary>
    private bool _isHung;

    public TrainingSession(Device device, Func<WorkerTicket, WorkerTrial> open, ILogger<TrainingSession> log)
    {
        _device = device;
        _open = open;
        _log = log;
        _participant = new QuorumParticipant(device.Id, device.Incarnation);
        _free.SetResult();
        _thread = new Thread(RunDeviceThread) { Name = device.Id, IsBackground = true };
        _thread.Start();
    }

    /// <summary>Applies a command, if there is one, and returns the worker's state.</summary>
    /// <returns>Null while the device still belongs to another trial.</returns>
    public QuorumReport? Report(WorkerTicket ticket, QuorumCommand? command)
    {
        lock (_gate)
        {
            if (_isHung || (_isDraining && (_trial is null || _isBeingFreed)))
            {
                return Decline(ticket, command);
            }

            if (!TryAssign(ticket))
            {
                return null;
            }

            _contactedAt = Stopwatch.GetTimestamp();
            _hangs = ticket.Hangs;
            _isStopping = ticket.Stop;
            _trial!.Latest = ticket;
            if (command is not null)
            {
                var step = _participant.Handle(command);
                if (step.Refusal is { } refusal)
                {
                    _log.LogInformation("{Trial} on {Device}: {Refusal}", ticket.TrialId, _device.Id, refusal);
                }

                _participant = step.State;
                _promises[ticket.Key] = _participant.Promised;
                Execute(step.Action);
                ShareState();
            }

            var warning = _trial.Warning;
            if (warning is not null && warning != _loggedWarning)
            {
                _log.LogWarning("{Trial}: {Device} {Warning}", ticket.TrialId, _device.Id, warning);
            }

            _loggedWarning = warning;
            return _participant.Report with
            {
                Blocker = _trial.Blocker ?? _watch?.Blocker,
                Warning = warning,
                Updates = _trial.Updates,
                Reading = _trial.Reading,
                Fitness = _trial.Fitness,
                IsPreloading = _trial.IsPreloading,
                Room = _trial.Room,
                StepsPerEpoch = _trial.StepsPerEpoch,
            };
        }
    }

    /// <summary>True if the worker has used up half of its time without progress.</summary>
    public bool IsStalled => _watch?.Blocker is not null;

    /// <summary>True if the device accepts no more trials, and its thread has nothing left to do.</summary>
    public bool HasRetired
    {
        get
        {
            lock (_gate)
            {
                return _isDraining && _free.Task.IsCompleted && _actions.Count == 0 && _busyFor is null;
            }
        }
    }

    /// <summary>Samples the worker's progress, and does what <see cref="StallWatch"/> decides. Call it about once a second.</summary>
    /// <param name="elapsed">Time since the last call.</param>
    public void Watch(TimeSpan patience, TimeSpan elapsed)
    {
        lock (_gate)
        {
            if (_isHung)
            {
                return;
            }

            var trial = _busyFor;
            var before = _watch ?? new StallWatch(patience);
            _watch = before.Next(TakeSample(trial), elapsed);
            if (before.Blocker is null && _watch.Blocker is { } stall)
            {
                _log.LogWarning("{Trial}: {Device} {Stall}", trial!.Ticket.TrialId, _device.Id, stall.Text);
            }

            if (_watch.MustCancel)
            {
                _ = _abort.CancelAsync();
            }

            if (_watch.MustCancel && !before.MustCancel)
            {
                trial!.Children?.Interrupt();
            }

            if (_watch.IsHung && trial!.TryEndHang(_watch.Limit))
            {
                _watch = null;
            }
            else if (_watch.IsHung)
            {
                Abandon(trial!, _watch.Limit);
            }
        }
    }

    /// <summary>Frees the device after its trial has ended or returned it. A running action is cancelled first.</summary>
    /// <param name="save">True to save the worker's state first, unless a checkpoint has it already.</param>
    public void Dismiss(string trialId, bool save = false)
    {
        lock (_gate)
        {
            if (_trial?.Ticket.TrialId == trialId)
            {
                _mustSave |= save;
                FreeDevice();
            }
        }
    }

    /// <summary>
    /// Frees the device, because the silo is shutting down. First asks the trial to continue without it. If the trial hasn't dismissed the device
    /// after <paramref name="handover"/>, the worker saves its state by itself: the trial's grain and its other workers may be gone.
    /// </summary>
    public async Task Drain(TimeSpan handover)
    {
        Task free;
        lock (_gate)
        {
            BeginLeaving();
            _trial?.Notify();
            free = _free.Task;
        }

        await free.WaitAsync(handover).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_gate)
        {
            if (_trial is not null)
            {
                SaveAndFreeDevice();
            }
        }

        await free;
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _abort.Cancel();
            _preload.Cancel();
            _actions.CompleteAdding();
        }

        if (!_isHung && !_thread.Join(_leaveDeadline))
        {
            _log.LogWarning(
                "The thread of {Device} did not finish its step within {Deadline}; exiting without waiting for it",
                _device.Id,
                _leaveDeadline
            );
        }
    }

    /// <summary>
    /// Returns true if the device works for this trial. If the device still works for another
    /// trial, the trial with the newer lease gets it as soon as the thread has stopped.
    /// </summary>
    private bool TryAssign(WorkerTicket ticket)
    {
        if (_trial is { } present)
        {
            if (present.Ticket.HasSameWork(ticket))
            {
                return !_isBeingFreed;
            }

            // The device still has another trial. The new trial can't use the old one's state.
            if (
                !WorkerTicket.MustYield(
                    present.Ticket.LeaseToken,
                    ticket.LeaseToken,
                    Stopwatch.GetElapsedTime(_contactedAt)
                )
            )
            {
                return false;
            }

            SaveAndFreeDevice();
            if (_trial is not null)
            {
                return false;
            }
        }

        _trial = _open(ticket);
        _preload = new CancellationTokenSource();
        var trial = _trial;
        var cancel = _preload.Token;
        _watch = _busyFor is null ? null : _watch; // the thread may hang in the work of the trial before
        _actions.Add((trial, () => trial.Preload(cancel)));
        _free = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _participant = CreateParticipant(ticket);
        return true;
    }

    private QuorumParticipant CreateParticipant(WorkerTicket ticket) =>
        new(_device.Id, _device.Incarnation)
        {
            Promised = _promises.GetValueOrDefault(ticket.Key),
            Leaving = _isDraining,
        };

    /// <summary>
    /// Returns a report for a trial that wants this device while the silo is shutting down. The report tells the trial not to wait for the device,
    /// except while the worker saves its state.
    /// </summary>
    private QuorumReport Decline(WorkerTicket ticket, QuorumCommand? command)
    {
        if (command is not (null or Halt))
        {
            _declinedHalts.Remove(ticket.Key);
        }

        var declines = _declinedHalts.GetValueOrDefault(ticket.Key) ?? CreateParticipant(ticket);
        if (command is Halt)
        {
            declines = declines.Handle(command).State;
            _declinedHalts[ticket.Key] = declines;
        }

        _promises[ticket.Key] = declines.Promised;
        return _free.Task.IsCompleted
            ? declines.Report
            : declines.Report with
            {
                Phase = QuorumMemberPhase.Halting,
                Reason = "saves its state",
            };
    }

    private WorkerSample TakeSample(WorkerTrial? busyFor) =>
        new()
        {
            MustProgress = busyFor is { Blocker: null, Reading: null, AwaitsExplanation: false },
            IsTraining = _participant.Phase == QuorumMemberPhase.Running,
            Updates = busyFor?.Updates ?? 0,
            Signs = _computations.Count + _finishedActions,
            Hangs = _hangs,
            WaitsForChild = busyFor?.Children?.IsComputing == true,
            DelaysStop = _isStopping && CanCutShort(busyFor),
        };

    private bool CanCutShort(WorkerTrial? busyFor) =>
        busyFor?.Children?.IsComputing == true || (_device.Driver != "" && !MayBeSaving(busyFor));

    private bool MayBeSaving(WorkerTrial? busyFor) =>
        busyFor is { IsInStep: false, Updates: > 0 }
        && (busyFor != _trial || _participant.Phase != QuorumMemberPhase.Syncing);

    /// <summary>Gives up a thread that hangs. The trial continues without this worker's state, and the server restarts without waiting for it.</summary>
    private void Abandon(WorkerTrial trial, TimeSpan limit)
    {
        _isHung = true;
        BeginLeaving();
        _free.TrySetResult();
        var epoch = _promises.GetValueOrDefault(trial.Ticket.Key);
        new Thread(() => trial.EndHang(epoch, limit)) { IsBackground = true }.Start();
    }

    private void BeginLeaving()
    {
        _isDraining = true;
        _participant = _participant with { Leaving = true };
    }

    /// <summary>
    /// Takes the device out of service until it or its server has restarted. The worker saves its state by itself, because it can't train in a last quorum.
    /// </summary>
    private void Retire(WorkerTrial trial)
    {
        // Leave first: the trial must know that before the process ends, or it would count a crash.
        lock (_gate)
        {
            BeginLeaving();
            _mustSave = true;
        }

        trial.RequestRestart();
    }

    private void SaveAndFreeDevice()
    {
        _mustSave |= !_isBeingFreed; // a trial that has dismissed the device doesn't need its state
        FreeDevice();
    }

    /// <summary>Frees the device now. If the thread is busy, only cancels its action; the device is freed after the thread has stopped.</summary>
    private void FreeDevice()
    {
        _preload.Cancel();
        _isBeingFreed = _participant.HasThread;
        if (_isBeingFreed)
        {
            _ = _abort.CancelAsync();
            return;
        }

        var trial = _trial!;
        var free = _free;
        var mustSave = _mustSave;
        _trial = null;
        _mustSave = false;
        _sharedState?.Dispose();
        _sharedState = null;
        _actions.Add((trial, Free));

        void Free()
        {
            if (mustSave)
            {
                trial.Save();
            }

            free.TrySetResult();
            trial.Dispose();
        }
    }

    private void Execute(QuorumAction action)
    {
        switch (action)
        {
            case QuorumAction.None:
                break;
            case QuorumAction.Cancel:
                _ = _abort.CancelAsync();
                break;
            case QuorumAction.Stop:
                _stopRequested = true;
                break;
            case QuorumAction.Load or QuorumAction.Receive or QuorumAction.Train:
                _abort = new CancellationTokenSource();
                _stopRequested = false;
                var trial = _trial!;
                var assignment = _participant.Assignment!;
                var abort = _abort.Token;
                _actions.Add((trial, () => RunAction(action, trial, assignment, abort)));
                break;
        }
    }

    /// <summary>Lets other workers copy this worker's state while the quorum protocol allows it. Otherwise, ends the permission.</summary>
    private void ShareState()
    {
        if (!_participant.MaySend(_participant.Promised))
        {
            _sharedState?.Dispose();
            _sharedState = null;
        }
        else
        {
            _sharedState ??= _trial!.ShareState(_device.Id, _participant.Promised);
        }
    }

    /// <summary>Runs one action on the device's thread. Errors become part of the worker's report, so they never end the thread.</summary>
    private void RunAction(QuorumAction action, WorkerTrial trial, Prepare assignment, CancellationToken abort)
    {
        using var span = Traces
            .Begin($"worker {ClusterTelemetry.ToSnakeCase(action)}", trial.Ticket.Trace)
            ?.SetTag("divco.trial.id", trial.Ticket.TrialId)
            .SetTag(ClusterTelemetry.Sweep, TrialId.Parse(trial.Ticket.TrialId).Sweep)
            .SetTag(TrainingTelemetry.Device, _device.Id)
            .SetTag("divco.epoch", assignment.Epoch)
            .SetTag("divco.rank", assignment.Rank);
        var left = trial.Execute(action, assignment, () => _stopRequested, abort);
        span?.SetTag("divco.exit", ClusterTelemetry.ToSnakeCase(left.Exit));
        var isRoutine =
            left.Exit is QuorumExit.Completed or QuorumExit.Stopped or QuorumExit.Received or QuorumExit.Halted;
        if (!isRoutine)
        {
            span?.SetStatus(ActivityStatusCode.Error, left.Reason);
        }

        _log.Log(
            isRoutine ? LogLevel.Information : LogLevel.Warning,
            "{Trial} start {Epoch} on {Device}: {Exit}, {Reason}",
            trial.Ticket.TrialId,
            assignment.Epoch,
            _device.Id,
            left.Exit,
            left.Reason
        );
        var mustRetire = trial.MustRetire;
        if (mustRetire)
        {
            Retire(trial);
        }

        lock (_gate)
        {
            _participant = _participant.AfterExit(left.Exit, left.Held, left.Reason, left.LostPeer);
            Execute(_participant.HasThread ? QuorumAction.Train : QuorumAction.None);
            if (_isBeingFreed || mustRetire)
            {
                FreeDevice();
            }
            else
            {
                ShareState();
            }
        }

        trial.Notify();
    }

    private void RunDeviceThread()
    {
        _computations.Attach();
        while (!_actions.IsCompleted)
        {
            if (_actions.TryTake(out var action, _idlePeriod))
            {
                _busyFor = action.Trial;
                action.Run();
                _busyFor = null;
                _finishedActions++;
            }
            else
            {
                NotifyWhenIdle();
            }
        }
    }

    /// <summary>
    /// Notifies the trial regularly while the device is leased but idle. If the trial's grain crashed together
    /// with a worker, the first notification may be lost. A later one makes Orleans activate the grain again.
    /// </summary>
    private void NotifyWhenIdle()
    {
        WorkerTrial? waiting;
        lock (_gate)
        {
            waiting = _participant.HasThread ? null : _trial;
        }

        waiting?.Notify();
    }
}
