using System.Collections.Concurrent;
using System.Diagnostics;
using DivCo.Collectives.Exchange;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// The part of a training that saves its state in checkpoints. The training thread only copies the state. A background thread writes the copy and
/// does nothing else, so the weights never wait for a picture or a metric. <see cref="CheckpointResults"/> adds those afterwards.
/// </summary>
internal sealed class CheckpointRecorder : IDisposable
{
    private readonly TrainingRun _run;
    private readonly TrainingState _state;
    private readonly Quorum _quorum;
    private readonly JobThread _writer = new("checkpoint writer");
    private readonly CancellationTokenSource _leaving = new();
    private readonly KeyValuePair<string, object?> _device;
    private readonly ActivityContext _trace;
    private readonly IReadOnlyDictionary<string, ReadOnlyMemory<byte>> _networks;

    /// <summary>State copies whose memory can be reused. At most two copies exist: one is queued and one is being written.</summary>
    private readonly ConcurrentBag<StateCopy> _free = [];

    public CheckpointRecorder(TrainingRun run)
    {
        (_run, _state, _quorum) = (run, run.Replica.State, run.Communicator.Quorum);
        _device = new(TrainingTelemetry.Device, _quorum.Members[run.Communicator.Rank]);
        _trace = Activity.Current is { Recorded: true } current ? current.Context : default;
        _networks = NetworkOutline.CreateAll(run.Replica.Config.Model);
        _writer.Enqueue(run.Checkpoints.RemoveUnfinished);
    }

    /// <summary>Total time that the training thread has waited for checkpoints.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>Copies the current state and queues it for writing.</summary>
    /// <returns>A task that completes when the checkpoint is on disk.</returns>
    /// <exception cref="CheckpointException">
    /// An earlier checkpoint couldn't be written. Not thrown if the file system is full or read-only, because such writes are retried.
    /// </exception>
    public Task<WrittenCheckpoint?> Save(IReadOnlyDictionary<string, double> metrics, CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        Wait(unfinished: 1, abort);
        var copy = _free.TryTake(out var used) ? used : new StateCopy(_state);
        copy.CopyFrom(_state);
        var waited = Stopwatch.GetElapsedTime(start);
        Waited += waited;
        TrainingTelemetry.CheckpointWaits.Record(waited.TotalSeconds, _device);
        return _writer.Enqueue<WrittenCheckpoint?>(() => Write(copy, metrics));
    }

    /// <summary>Waits until all checkpoints are on disk.</summary>
    /// <exception cref="CheckpointException">A checkpoint couldn't be written.</exception>
    public void Flush(CancellationToken abort) => Wait(unfinished: 0, abort);

    /// <summary>Writes the queued checkpoints, but no longer retries failed writes, because the training has ended or continues elsewhere.</summary>
    public void Dispose()
    {
        _leaving.Cancel();
        _writer.Dispose();
        _leaving.Dispose();
        foreach (var copy in _free)
        {
            copy.Dispose();
        }
    }

    private void Wait(int unfinished, CancellationToken abort) =>
        _run.Output.WaitForWriter(
            timeout => _writer.Wait(unfinished, timeout, abort),
            $"cannot write to {_run.Checkpoints.Root} yet: the file system is slow or doesn't respond"
        );

    private WrittenCheckpoint Write(StateCopy copy, IReadOnlyDictionary<string, double> metrics)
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
            var facts = new CheckpointFacts(
                _quorum.TrialId,
                _run.TrialHash,
                _quorum.Epoch,
                _run.Replica.Device.HardwareClass,
                metrics,
                _run.Trial,
                _run.Replica.Dataset.Sha256,
                (_run.Replica.Dataset as LabelledImages)?.ClassNames,
                _run.Replica.IsInexact,
                _networks,
                _run.Replica.Dataset.Preparation
            );
            TorchRuntime.EnterThread();
            var snapshot = copy.ToSnapshot();
            var written = _run.Output.WriteWithRetry(() => _run.Checkpoints.Write(snapshot, facts), _leaving.Token);
            TrainingTelemetry.CheckpointWrites.Record(Stopwatch.GetElapsedTime(start).TotalSeconds, _device);
            TrainingTelemetry.CheckpointSizes.Record(written.Manifest.Files.Values.Sum(file => file.Bytes), _device);
            TrainingTelemetry.CheckpointTime.Record(written.Manifest.WrittenAt.ToUnixTimeMilliseconds() / 1e3, _device);
            return written;
        }
        finally
        {
            _free.Add(copy);
        }
    }
}
