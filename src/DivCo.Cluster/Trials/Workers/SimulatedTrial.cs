using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Protocol;
using DivCo.Training;
using DivCo.Training.Checkpoints;
using DivCo.Training.Rules;

namespace DivCo.Cluster.Trials;

/// <summary>
/// A trial that only simulates training. It waits as long as its steps would take, reports the metrics
/// of <see cref="SimulatedCurve"/> and writes real but tiny checkpoints. Its state can be computed from
/// its settings and the step, so a killed process loses nothing and no state is sent between devices.
/// </summary>
internal sealed class SimulatedTrial(
    WorkerTicket ticket,
    Simulation simulation,
    ServerOptions options,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<SimulatedTrial> log
) : IDeviceTrial
{
    /// <summary>Number of recent reports that a worker repeats when it becomes rank 0, in case the previous rank 0 didn't deliver them.</summary>
    private const int Repeated = 256;

    private static readonly TimeSpan _stopPeriod = TimeSpan.FromMilliseconds(200);

    private readonly CheckpointFolder _checkpoints = new(
        options.GetTrialFolders(TrialId.Parse(ticket.TrialId)).Checkpoints,
        time
    );
    private readonly OutputGate _output = new();
    private readonly SimulatedCurve _curve = new(ticket.Trial, ticket.TrialHash);
    private readonly int _updatesPerStep = Tasks.UpdatesPerStep(ticket.Trial);
    private int _step;
    private bool _isCheckpoint;
    private QuorumCommit? _held;

    public WorkerTicket Ticket => ticket;

    public Obstacle? Obstacle => _output.Obstacle is { } text ? new Obstacle(text) : null;

    public long Updates => (long)_step * _updatesPerStep;

    public void Notify() => ReportSender.Notify(grains, ticket.TrialId);

    public void Preload(CancellationToken cancel) { }

    /// <summary>Does nothing, because simulated steps cost no work.</summary>
    public void Save() { }

    /// <summary>Does nothing, because the other workers can compute the state from the step.</summary>
    public IDisposable ShareState(string deviceId, uint epoch) => new MemoryStream();

    public DeviceExit Execute(
        QuorumAction action,
        Prepare assignment,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        try
        {
            return action == QuorumAction.Train
                ? Train(assignment, stopRequested, abort)
                : LoadState(assignment.Source);
        }
        catch (OperationCanceledException) when (abort.IsCancellationRequested)
        {
            return new DeviceExit(QuorumExit.Halted, GetLastCommit(assignment.Epoch), "halted by the trial");
        }
        catch (PeerLostException e)
        {
            return new DeviceExit(QuorumExit.PeerLost, GetLastCommit(assignment.Epoch), e.Message, e.Member);
        }
        catch (Exception e)
        {
            log.LogError("{Trial} failed: {Message}", ticket.TrialId, e.Message);
            Dispose();
            return new DeviceExit(QuorumExit.Failed, null, e.Message);
        }
    }

    public void Dispose() => (_step, _held, _isCheckpoint) = (0, null, false);

    private DeviceExit LoadState(QuorumSource source)
    {
        if (source.Checkpoint is { } checkpoint)
        {
            _checkpoints.Verify(checkpoint.Name, ticket.TrialHash);
        }

        (_step, _isCheckpoint) = ((int)(source.Commit.Updates / _updatesPerStep), source.Checkpoint is not null);
        _held = source.Commit with { Sha256 = Sha256() };
        return new DeviceExit(QuorumExit.Received, _held, $"ready to train from {source}");
    }

    private DeviceExit Train(Prepare assignment, Func<bool> stopRequested, CancellationToken abort)
    {
        _held = _held! with { Epoch = assignment.Source.Commit.Epoch };
        var (trial, isFirst, stopped) = (ticket.Trial, assignment.Rank == 0, false);
        using var reports = new ReportSender(
            grains.GetGrain<ITrialReports>(ticket.TrialId),
            ticket.TrialId,
            assignment.Epoch,
            _output,
            time,
            log
        );
        using var others =
            assignment.Members.Count == 1
                ? null
                : hub.Join(
                    new Quorum(
                        ticket.TrialId,
                        assignment.Epoch,
                        [.. assignment.Members.Select(member => member.Id)],
                        [.. assignment.Members.Select(member => member.Exchange)]
                    ),
                    assignment.Rank,
                    ExchangeTimeouts.Default,
                    abort
                );
        if (isFirst && _step > 0)
        {
            reports.Resend(
                Enumerable
                    .Range(1, _step / trial.ReportEvery)
                    .TakeLast(Repeated)
                    .Select(n => new StepReport(n * trial.ReportEvery, _curve.Losses(n * trial.ReportEvery)))
            );
        }

        if (isFirst && _step == trial.Steps && !_isCheckpoint)
        {
            Write(assignment.Epoch, reports, abort);
        }

        var (began, first) = (time.GetTimestamp(), _step);
        while (_step < trial.Steps && !stopped)
        {
            _output.WaitUntilOpen(abort);
            var next = Math.Min(
                trial.Steps,
                Math.Min(NextMultiple(_step, trial.ReportEvery), NextMultiple(_step, trial.Checkpoint.Every))
            );
            next = options.StopAfterStep is { } last && last > _step ? Math.Min(next, last) : next;
            Wait(began, simulation.Step * (next - first), stopRequested, abort);
            stopped = VoteToStop(others, stopRequested() || next >= options.StopAfterStep) && next < trial.Steps;
            (_step, _isCheckpoint) = (next, false);
            if (isFirst && (stopped || next == trial.Steps || next % trial.ReportEvery == 0))
            {
                reports.EnqueueStep(new StepReport(next, _curve.Losses(next)));
            }

            if (isFirst && (stopped || next == trial.Steps || next % trial.Checkpoint.Every == 0))
            {
                Write(assignment.Epoch, reports, abort);
            }
        }

        reports.Flush(abort);
        return stopped
            ? new DeviceExit(
                QuorumExit.Stopped,
                GetLastCommit(assignment.Epoch),
                $"stopped as requested, after step {_step}"
            )
            : new DeviceExit(
                QuorumExit.Completed,
                GetLastCommit(assignment.Epoch),
                $"finished {CountText.Format(_step, "step")}"
            );
    }

    /// <summary>Waits until this much time has passed since the start, or until a stop is requested.</summary>
    private void Wait(long began, TimeSpan until, Func<bool> stopRequested, CancellationToken abort)
    {
        for (TimeSpan left; (left = until - time.GetElapsedTime(began)) > TimeSpan.Zero && !stopRequested(); )
        {
            Task.Delay(left < _stopPeriod ? left : _stopPeriod, time, abort).GetAwaiter().GetResult();
        }
    }

    /// <summary>Returns true if any rank wants to stop. All ranks get the same answer.</summary>
    private bool VoteToStop(Communicator? others, bool stop)
    {
        byte[] vote = [stop ? (byte)1 : (byte)0];
        return others is null
            ? stop
            : others.GatherRecords(new Operation(_step, 0), vote, _ => vote.Length).Any(one => one[0] != 0);
    }

    private void Write(uint epoch, ReportSender reports, CancellationToken abort)
    {
        var snapshot = new TrainingSnapshot(
            _step,
            [new TensorRecord("simulated.step", [1], new float[] { _step })],
            []
        );
        var facts = new CheckpointFacts(
            ticket.TrialId,
            ticket.TrialHash,
            epoch,
            Simulation.Name,
            _curve.CheckpointMetrics(_step),
            TrialFile.Write(ticket.Trial)
        );
        reports.EnqueueCheckpoint(_output.WriteWithRetry(() => _checkpoints.Write(snapshot, facts), abort));
    }

    /// <summary>
    /// Returns the last update in this worker's training state, with the state's hash. Null if the worker
    /// has no state. Updates since the previous call belong to the quorum epoch <paramref name="epoch"/>.
    /// </summary>
    private QuorumCommit? GetLastCommit(uint epoch) =>
        _held =
            _held is { } before && before.Updates != (long)_step * _updatesPerStep
                ? new QuorumCommit(epoch, (long)_step * _updatesPerStep, Sha256())
                : _held;

    private string Sha256() =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.ASCII.GetBytes($"{ticket.TrialHash} at step {_step}")));

    private static int NextMultiple(int step, int every) => ((step / every) + 1) * every;
}
