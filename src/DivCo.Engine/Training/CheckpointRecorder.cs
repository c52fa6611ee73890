using System.Diagnostics;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;

namespace DivCo.Engine.Training;

/// <summary>
/// The part of a training that saves its state in checkpoints. The training thread only copies the state. A background thread writes the copy and
/// does nothing else, so the weights never wait for a picture or a metric. <see cref="CheckpointResults"/> adds those afterwards.
/// The next checkpoint only waits for the disk if earlier ones have more copies than <see cref="Replica.SpareCopies"/>.
/// </summary>
internal sealed class CheckpointRecorder : IDisposable
{
    private readonly TrainingRun _run;
    private readonly JobThread _writer = new("checkpoint writer");
    private readonly CancellationTokenSource _leaving = new();
    private readonly KeyValuePair<string, object?> _device;
    private readonly ActivityContext _trace;

    public CheckpointRecorder(TrainingRun run)
    {
        _run = run;
        _device = new(TrainingTelemetry.Device, run.Communicator.Quorum.Members[run.Communicator.Rank]);
        _trace = Activity.Current is { Recorded: true } current ? current.Context : default;
        _writer.Enqueue(run.Checkpoints.RemoveUnfinished);
    }

    /// <summary>Total time that the training thread has waited for checkpoints.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>Returns what the manifest says about a copy of a run's state.</summary>
    public static CheckpointFacts Describe(
        TrainingRun run,
        ICheckpointContent copy,
        IReadOnlyDictionary<string, double> metrics,
        TrainingHistory history
    ) =>
        new(
            run.Communicator.Quorum.TrialId,
            run.TrialHash,
            run.Communicator.Quorum.Epoch,
            run.Replica.HardwareClass,
            metrics,
            run.Trial,
            run.Replica.Data?.Sha256,
            run.Replica.Data?.ClassNames,
            run.Replica.IsInexact,
            copy.Files,
            run.Replica.Data?.Preparation
        )
        {
            Skips = history.Skips.Total > 0 ? history.Skips : null,
            Timeline = history.Timeline,
            RecentLoss = history.RecentLoss,
            Summaries = history.Summaries.Count > 0 ? history.Summaries : null,
            Plateau = history.Plateau,
            Validation = history.Validation,
            SeededStart = run.Replica.SeededStart,
            StateDict = run.Replica.StateDict,
            Proofs = run.Replica.Proofs is [_, ..] proofs ? proofs : null,
            PixelsSha256 = run.Replica.Data?.PixelsSha256,
            Trust = run.Replica.Config.Step?.Trust,
        };

    /// <summary>Copies the current state and queues it for writing. The caller has made sure that it has no <see cref="Divergence"/>.</summary>
    /// <returns>A task that completes when the checkpoint is on disk.</returns>
    /// <exception cref="CheckpointException">
    /// An earlier checkpoint couldn't be written. Not thrown if the file system is full or read-only, because such writes are retried.
    /// </exception>
    public Task<WrittenCheckpoint?> Save(IReadOnlyDictionary<string, double> metrics, CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        WaitForWriter(_run.Replica.SpareCopies, abort);
        var copy = _run.Replica.Copy();
        var history = _run.Replica.ReadHistory();
        var waited = Stopwatch.GetElapsedTime(start);
        Waited += waited;
        TrainingTelemetry.CheckpointWaits.Record(waited.TotalSeconds, _device);
        return _writer.Enqueue<WrittenCheckpoint?>(() => Write(copy, metrics, history));
    }

    /// <summary>Waits until all checkpoints are on disk.</summary>
    /// <exception cref="CheckpointException">A checkpoint couldn't be written.</exception>
    public void Flush(CancellationToken abort) => WaitForWriter(unfinished: 0, abort);

    /// <summary>Writes the queued checkpoints, but no longer retries failed writes, because the training has ended or continues elsewhere.</summary>
    public void Dispose()
    {
        _leaving.Cancel();
        _writer.Dispose();
        _leaving.Dispose();
    }

    private void WaitForWriter(int unfinished, CancellationToken abort) =>
        _run.Output.WaitForWriter(
            timeout => _writer.Wait(unfinished, timeout, abort),
            $"cannot write to {_run.Checkpoints.Root} yet: the file system is slow or doesn't respond"
        );

    private WrittenCheckpoint Write(
        ICheckpointContent copy,
        IReadOnlyDictionary<string, double> metrics,
        TrainingHistory history
    )
    {
        var start = Stopwatch.GetTimestamp();
        using var span =
            _trace == default
                ? null
                : TrainingTelemetry
                    .Source.StartActivity("checkpoint", ActivityKind.Internal, _trace)
                    ?.SetTag("divco.step", copy.Step);
        try
        {
            _run.WaitForReports();
            var facts = Describe(_run, copy, metrics, history);
            var written = _run.Output.WriteWithRetry(
                () => _run.Checkpoints.Write(copy.Step, copy.WriteWeights, copy.WriteOptimizer, facts),
                _leaving.Token
            );
            TrainingTelemetry.CheckpointWrites.Record(Stopwatch.GetElapsedTime(start).TotalSeconds, _device);
            TrainingTelemetry.CheckpointSizes.Record(written.Manifest.Files.Values.Sum(file => file.Bytes), _device);
            return written;
        }
        finally
        {
            copy.Dispose();
        }
    }
}
