using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Options;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Cluster.Trials;

/// <summary>A trial with the user's own step. It computes in a child Python, so no fault costs a new server.</summary>
internal sealed class PythonTrial(
    WorkerTicket ticket,
    LocalDevice owner,
    ServerOptions options,
    TrialLogWriter trialLog,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<PythonTrial> log,
    TrialSpaces? spaces = null
) : DeviceTrial(ticket, owner, options, hub, grains, time, log)
{
    /// <summary>Kills the present child. It has no timer, so it needn't be disposed.</summary>
    private readonly CancellationTokenSource _kill = new();

    /// <summary>Null on a CPU, whose worker has its whole state in main memory anyway.</summary>
    private readonly SharedCopies? _copies = owner.Gpu is null ? null : SharedCopies.For(ticket.TrialId);

    /// <summary>Describes the hang for which the present child was killed. Null if it wasn't.</summary>
    private volatile string? _hang;

    /// <summary>Null unless the server has ended the trial.</summary>
    private volatile Exhaustion? _exhaustion;

    /// <summary>The failure for which the device must restart. Null if there was none.</summary>
    private WorkerFailure? _fault;

    /// <summary>True after a fault of the direct route. It keeps this worker's quorums on gRPC even if the trial has missed the report.</summary>
    private bool _hasRouteFailed;

    /// <summary>
    /// Cancelled when the trial loses the device. Only this ends the start of a child, because a start that each new quorum cancels could hang for
    /// ever without counting as a failure.
    /// </summary>
    private CancellationToken _dismissed;

    public override bool MustRetire => _fault is not null;

    public override ChildMonitor Children { get; } = new();

    private string Place => Owner.Gpu is { } gpu ? $"cuda:{gpu.Number} of {Options.Name}" : Owner.Device.Id;

    public override void Preload(CancellationToken cancel)
    {
        _dismissed = cancel;
        base.Preload(cancel);
    }

    public override void RequestRestart()
    {
        Deliver(Grain.ReportFailure(_fault!));
        Owner.RequestRestart(States.Headline(_fault!.Cause));
    }

    public override bool TryEndHang(TimeSpan limit)
    {
        if (_hang is not null)
        {
            return false;
        }

        _hang = $"the loop's Python process on {Place} hung: it made no progress for {limit.TotalSeconds:0} s";
        _ = _kill.CancelAsync();
        return true;
    }

    /// <summary>Kills the children, and makes the trial fail. Any thread may call this.</summary>
    public void End(Exhaustion exhaustion)
    {
        _exhaustion = exhaustion;
        _kill.Cancel();
    }

    public override void Dispose()
    {
        base.Dispose();
        spaces?.Leave(this);
    }

    private ChildHost CreateHost() =>
        new(Owner.StepHardwareClass)
        {
            Python = Ticket.Resources.HasPython ? Ticket.Resources.Python : ChildEnvironment.Python,
            Scratch = spaces?.Enter(this),
            Kill = _kill.Token,
            Monitor = Children,
        };

    protected override (QuorumExit Exit, string Reason) Classify(Exception failure) =>
        _exhaustion is { } exhaustion ? (QuorumExit.Refused, exhaustion.Reason) : base.Classify(failure);

    protected override Replica CreateReplica(TrialSpec trial, TrainingConfig config, CancellationToken cancel)
    {
        // The child of Preload was killed.
        if ((_hang ?? _exhaustion?.Reason) is { } cause)
        {
            throw new ChildException(ChildFault.Crash, cause);
        }

        var id = TrialId.Parse(Ticket.TrialId);
        var host = CreateHost() with
        {
            Gpu = Owner.Gpu?.Id,
            DataloaderWorkers = ChildHost.ReadDataloaderWorkers(Resources),
            Printed = line => trialLog.WriteOutput(id, line),
            Alerted = warning => Deliver(Grain.ReportWarning(warning)),
            FoundCarriedState = warning => Deliver(Grain.ReportCarriedState(warning)),
            Warned = warning => Deliver(Grain.ReportWarning(warning)),
            Occupy = () => Owner.Gpu?.Children.Add(),
            Copies = _copies,
            FileUse = FileUse.Trial,
            Trial = Options.Layout.GetTrial(id),
            OpenTrialFile = path => TryOpenTrialFile(id, path),
        };
        var worker = new LoopWorker(id, Options.Layout.GetSweep(id.Sweep), Ticket.GetClaim(Options), Time, Log)
        {
            Trust = Options.Trust,
            IsShared = Options.IsShared,
        };
        var loop = LoopHalf.OpenReplica(config, host, worker, _dismissed);
        Fitness = new() { Versions = loop.Versions };
        foreach (var line in loop.Summary)
        {
            Log.LogInformation("{Trial}: {Line}", Ticket.TrialId, line);
        }

        foreach (var line in loop.Warnings)
        {
            Log.LogWarning("{Trial}: {Line}", Ticket.TrialId, line);
        }

        return loop.Replica;
    }

    /// <summary>The files lie beside the checkpoints, so every run that continues from those finds them, and no new training does.</summary>
    private SafeFileHandle? TryOpenTrialFile(TrialId id, string path)
    {
        SafeFileHandle? file = null;
        try
        {
            Ticket.GetClaim(Options)?.Write(FolderBounds.Resolve(Options.Layout.GetSweep(id.Sweep).Root, path), Open);
            return file;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }

        void Open(string resolved)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(resolved)!);
            file = File.OpenHandle(resolved, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.ReadWrite);
        }
    }

    protected override DeviceExit TakeState(QuorumSource source, uint epoch, CancellationToken abort)
    {
        _copies?.WaitForStarts(abort);
        try
        {
            return base.TakeState(source, epoch, abort);
        }
        catch (ChildException e) when (e is { IsMissing: true, Fault: ChildFault.Refused } && Fitness?.Lack is null)
        {
            // Another server may have the versions that the checkpoint needs.
            ReportLack(e.Message);
            throw;
        }
    }

    protected override TrainingOutcome Train(
        Communicator communicator,
        ReportSender reports,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        try
        {
            return base.Train(communicator, reports, stopRequested, abort);
        }
        catch (Exception e) when (e is PeerLostException or OperationCanceledException && _kill.IsCancellationRequested)
        {
            // This worker's children are gone too. Otherwise it would fail again in the next quorum, and that would count twice.
            throw new ChildException(ChildFault.Crash, e.Message, e);
        }
        catch (ChildException e) when (e.IsFailedAudit)
        {
            // Only rank 0 has the files of all shards.
            LeaveFailureToFirstRank(communicator, abort);
            GetLastCommit();
            Save();
            reports.Flush(abort);
            throw;
        }
        catch (ChildException e) when (e.Fault is not (ChildFault.Crash or ChildFault.Device))
        {
            // The user's code may have stopped anywhere, even between moving a weight and moving it back. So this state is never saved.
            DeliverLastReports(reports, abort);
            throw;
        }
    }

    protected override TrainingRun CreateRun(Communicator communicator)
    {
        var route = new RouteSettings
        {
            WantsDirect =
                SweepSpecRules.WantsDirectRoute(Resources, isOnGpus: Owner.Gpu is not null) && !_hasRouteFailed,
            Reach = Options.Settings.DirectRoute,
            Deadline = TimeSpan.FromMinutes(Math.Min(2, Options.Patience.TotalMinutes / 3)),
            Proved = () => Log.LogInformation("{Trial}: {Device} has proved the direct route", Ticket.TrialId, Place),
            Failed = ReportRouteFault,
            Warning = warning => Grain.ReportWarning(warning).Ignore(),
        };
        return base.CreateRun(communicator) with { Route = route };
    }

    protected override (QuorumExit Exit, string Reason) ClassifyFault(Exception failure)
    {
        if (_hang is { } hang)
        {
            return Retire(Describe(failure, hang) with { IsHang = true });
        }

        switch (failure)
        {
            case ChildException { LacksGoal: true }:
                return (QuorumExit.LacksGoal, failure.Message);
            case ChildException { Fault: ChildFault.Raised } raised when IsAtStart(raised):
            case ChildException { IsLasting: true }:
                return (QuorumExit.Refused, Explain(failure));
            case ChildException { Fault: ChildFault.OutOfMemory or ChildFault.Device or ChildFault.Crash }
                when Owner.Gpu is not null:
                Log.LogWarning("{Trial}: {Failure}", Ticket.TrialId, failure.Message);
                return Retire(Describe(failure, $"on {Place}: {failure.Message}"));
            case ChildException:
                Deliver(Grain.ReportFailure(Describe(failure, Explain(failure))));
                Log.LogWarning("{Trial}: {Failure}", Ticket.TrialId, failure.Message);
                return (QuorumExit.Interrupted, States.Headline(failure.Message));
            default:
                Log.LogError(failure, "{Trial} failed", Ticket.TrialId);
                return (QuorumExit.Failed, failure.Message);
        }
    }

    private static void DeliverLastReports(ReportSender reports, CancellationToken abort)
    {
        try
        {
            reports.Flush(abort);
        }
        catch (OperationCanceledException)
        {
            // The failure must still count. The next quorum sends the reports again.
        }
    }

    /// <summary>Returns the reason of a failure. After a bad row, its first line ends with the way to go on.</summary>
    private static string Explain(Exception failure)
    {
        var lines = failure.Message.Split('\n');
        if (failure is ChildException { IsBadRow: true })
        {
            lines[0] += "; fix the data, and the trial can go on from its last checkpoint";
        }

        return string.Join('\n', lines);
    }

    /// <summary>Returns true for an exception in the trial's first step. That's most likely a mistake that the user waits for.</summary>
    private bool IsAtStart(ChildException failure)
    {
        var step = failure.MeasuredStep ?? Replica?.Step;
        var hasTrained = Held is not null && step > 0;
        return Assignment!.Source.Commit.Epoch == 0 && !hasTrained && !Latest.HasRetried;
    }

    private WorkerFailure Describe(Exception failure, string cause) =>
        DescribeFailure(cause) with
        {
            MemoryAdvice = failure is ChildException { Fault: ChildFault.OutOfMemory } ? AdviseMemory() : null,
            MeasuredStep = (failure as ChildException)?.MeasuredStep,
            HasEnded = failure is ChildException { Fault: ChildFault.Crash or ChildFault.Device },
        };

    private void ReportRouteFault(string cause)
    {
        _hasRouteFailed = true;
        Log.LogWarning("{Trial}: the direct route failed ({Cause})", Ticket.TrialId, cause);
        Deliver(Grain.ReportRouteFault(cause));
    }

    /// <summary>Makes the device restart, so that it gets a test, and the trial another device if there is one.</summary>
    private (QuorumExit Exit, string Reason) Retire(WorkerFailure failure)
    {
        if (failure.MemoryAdvice is not null)
        {
            Dispose(); // until the child has ended, its memory can't be told from that of other programs
        }

        _fault = AvoidDevice(failure);
        return (QuorumExit.Interrupted, States.Headline(failure.Cause));
    }
}
