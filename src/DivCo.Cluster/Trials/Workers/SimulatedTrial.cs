using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Options;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// A trial that only simulates training. It waits as long as its steps would take, reports the metrics
/// of <see cref="SimulatedCurve"/> and writes real but tiny checkpoints. Its state can be computed from
/// its settings and the step, so a killed process loses nothing and no state is sent between devices.
/// </summary>
/// <remarks>It only loads the scheduler in tests and benchmarks. Its loop isn't <see cref="TrainingLoop"/>, so don't add that loop's features here.</remarks>
internal sealed class SimulatedTrial(
    WorkerTicket ticket,
    Simulation simulation,
    ServerOptions options,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<SimulatedTrial> log
) : WorkerTrial(ticket, hub, grains, time, log)
{
    /// <summary>Number of recent reports that a worker repeats when it becomes rank 0, in case the previous rank 0 didn't deliver them.</summary>
    private const int Repeated = 256;

    private static readonly TimeSpan _stopPeriod = TimeSpan.FromMilliseconds(200);

    private readonly CheckpointFolder _checkpoints = new(
        options.GetTrialFolders(TrialId.Parse(ticket.TrialId)).Checkpoints,
        time,
        ticket.GetClaim(options)
    );
    private readonly SimulatedCurve _curve = new(ticket.Trial, ticket.TrialHash);
    private readonly int _updatesPerStep = TaskKinds.UpdatesPerStep(ticket.Trial);
    private int _step;
    private bool _isCheckpoint;

    /// <summary>The checkpoint that this run starts from, if a kill came before its metrics. Null otherwise.</summary>
    private WrittenCheckpoint? _unmeasured;

    public override long Updates => (long)_step * _updatesPerStep;

    protected override DeviceExit TakeState(QuorumSource source, uint epoch, CancellationToken abort)
    {
        var found = source.Checkpoint is { } checkpoint
            ? _checkpoints.FindIntact(checkpoint.Name, Ticket.TrialHash)
            : null;
        var isDue = found is { HasSampleMetrics: false } && CheckpointSteps.Contain(Ticket.Trial, found.Manifest.Step);
        _unmeasured = isDue ? found : null;
        _step = (int)(source.Commit.Updates / _updatesPerStep);
        _isCheckpoint = source.Checkpoint is not null;
        Held = source.Commit with { Sha256 = ComputeSha256() };
        return new DeviceExit(QuorumExit.Received, Held, $"ready to train from {source}");
    }

    protected override TrainingOutcome Train(
        Communicator communicator,
        ReportSender reports,
        Func<bool> stopRequested,
        CancellationToken abort
    )
    {
        var trial = Ticket.Trial;
        var isFirst = communicator.Rank == 0;
        var stopped = false;
        if (isFirst && _step > 0)
        {
            reports.Resend(
                Enumerable
                    .Range(1, _step / trial.ReportEvery)
                    .TakeLast(Repeated)
                    .Select(n => new StepReport(n * trial.ReportEvery, _curve.Losses(n * trial.ReportEvery)))
            );
        }

        if (isFirst && _unmeasured is { } unmeasured)
        {
            Measure(unmeasured, reports, abort);
        }

        _unmeasured = null;
        var (last, earlyEnd) = FindEnd();
        var end = Math.Min(last, Ticket.PauseStep ?? options.StopAfterStep ?? trial.Steps);
        if (isFirst && _step == end && !_isCheckpoint)
        {
            Write(reports, abort);
        }

        var began = Time.GetTimestamp();
        var first = _step;
        while (_step < end && !stopped)
        {
            Output.WaitUntilOpen(abort);
            var next = Math.Min(
                end,
                Math.Min(NextMultiple(_step, trial.ReportEvery), NextMultiple(_step, trial.Checkpoint.Every))
            );
            Wait(began, simulation.Step * (next - first), stopRequested, abort);
            stopped = VoteToStop(communicator, stopRequested());
            _step = next;
            _isCheckpoint = false;
            if (isFirst && (stopped || next == end || next % trial.ReportEvery == 0))
            {
                reports.EnqueueStep(new StepReport(next, _curve.Losses(next)));
            }

            if (isFirst && (stopped || next == end || next % trial.Checkpoint.Every == 0))
            {
                Write(reports, abort);
            }
        }

        return new(_step, Stopped: _step < last) { EarlyEnd = _step < last ? null : earlyEnd };
    }

    protected override string ComputeSha256() =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.ASCII.GetBytes($"{Ticket.TrialHash} at step {_step}")));

    /// <summary>Returns the step at which the trial is complete, and the reason if that isn't its last step.</summary>
    private (int Step, string? Reason) FindEnd()
    {
        var trial = Ticket.Trial;
        var patience = Ticket.FindPatience();
        var plateau = Plateau.None;
        for (
            var step = trial.Checkpoint.Every;
            patience is not null && step < trial.Steps;
            step += trial.Checkpoint.Every
        )
        {
            plateau = patience.Count(plateau, step, _curve.CheckpointMetrics(step));
            if (patience.FindEnd(plateau) is { } reason)
            {
                return (step, reason);
            }
        }

        return (trial.Steps, null);
    }

    /// <summary>Waits until this much time has passed since the start, or until a stop is requested.</summary>
    private void Wait(long began, TimeSpan until, Func<bool> stopRequested, CancellationToken abort)
    {
        for (TimeSpan left; (left = until - Time.GetElapsedTime(began)) > TimeSpan.Zero && !stopRequested(); )
        {
            Task.Delay(left < _stopPeriod ? left : _stopPeriod, Time, abort).GetAwaiter().GetResult();
        }
    }

    /// <summary>Returns true if any rank wants to stop. All ranks get the same answer.</summary>
    private bool VoteToStop(Communicator communicator, bool stop) =>
        communicator
            .GatherRecords(new Operation(_step, 0), new[] { Convert.ToByte(stop) }, _ => 1)
            .Any(vote => vote[0] != 0);

    private void Write(ReportSender reports, CancellationToken abort)
    {
        var snapshot = new TrainingSnapshot(
            _step,
            [new TensorRecord("simulated.step", [1], new float[] { _step })],
            []
        );
        var facts = new CheckpointFacts(
            Ticket.TrialId,
            Ticket.TrialHash,
            Assignment!.Epoch,
            Simulation.Name,
            _curve.CheckpointMetrics(_step),
            TrialFile.Write(Ticket.Trial)
        );
        var written = Output.WriteWithRetry(() => _checkpoints.Write(snapshot, facts), abort);
        if (CheckpointSteps.Contain(Ticket.Trial, _step) || Latest.IsOutOfTime)
        {
            Measure(written, reports, abort);
        }
        else
        {
            reports.EnqueueCheckpoint(written);
        }
    }

    /// <summary>Adds a checkpoint's metrics and reports it. A sweep only ranks a checkpoint that has been measured.</summary>
    private void Measure(WrittenCheckpoint written, ReportSender reports, CancellationToken abort)
    {
        var claim = Ticket.GetClaim(options);
        var measured = Output.WriteWithRetry(
            () => CheckpointFolder.AddSampleMetrics(written, written.Metrics, claim: claim),
            abort
        );
        reports.EnqueueCheckpoint(measured);
    }

    private static int NextMultiple(int step, int every) => ((step / every) + 1) * every;
}
