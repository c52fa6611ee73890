using System.Collections.Concurrent;
using System.Diagnostics;
using DivCo.Collectives.Exchange;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// The part of a training that saves checkpoints. It runs only on rank 0. A checkpoint consists of the training state, its metrics, and a picture of
/// sample images, which have the same latents every time. The training thread only copies the state. A background thread generates the samples from
/// the copy and writes the files.
/// </summary>
internal sealed class CheckpointRecorder : IDisposable
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan _timeoutWithEvaluation = TimeSpan.FromMinutes(20);

    private static readonly Dictionary<string, double> _noMetrics = [];

    private readonly TrainingRun _run;
    private readonly TrainingState _state;
    private readonly Quorum _quorum;
    private readonly CheckpointWriter _writer;
    private readonly CancellationTokenSource _leaving = new();
    private readonly KeyValuePair<string, object?> _device;
    private readonly ActivityContext _trace;
    private readonly IReadOnlyDictionary<string, ReadOnlyMemory<byte>> _networks;
    private readonly Lazy<EnergyDistance> _energy;

    /// <summary>
    /// State copies whose memory can be reused. At most three copies exist: one is being filled, one is queued and one is being written.
    /// </summary>
    private readonly ConcurrentBag<StateCopy> _free = [];

    public CheckpointRecorder(TrainingRun run)
    {
        (_run, _state, _quorum) = (run, run.Replica.State, run.Communicator.Quorum);
        _device = new(TrainingTelemetry.Device, _quorum.Members[run.Communicator.Rank]);
        _trace = Activity.Current is { Recorded: true } current ? current.Context : default;
        _networks = NetworkOutline.CreateAll(run.Replica.Config.Model);
        _energy = new(() => EnergyDistance.For(run.Replica.Dataset, _state.Task.PictureConditions));
        _writer = new CheckpointWriter(run.Checkpoints, run.CheckpointWritten);
    }

    /// <summary>Total time that the training thread spent in this class.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>The part of <see cref="Waited"/> that was spent in <see cref="Flush"/>, after the last step.</summary>
    public TimeSpan Flushed { get; private set; }

    /// <summary>Copies the current state and queues it for writing.</summary>
    /// <returns>The checkpoint, to which <see cref="AddEvaluation"/> can add metrics.</returns>
    /// <exception cref="CheckpointException">
    /// An earlier checkpoint couldn't be written. Not thrown if the file system is full or read-only, because such writes are retried.
    /// </exception>
    /// <exception cref="TimeoutException">The file system doesn't respond.</exception>
    public PendingCheckpoint Record(IReadOnlyDictionary<string, double> metrics, CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        var copy = _free.TryTake(out var used) ? used : new StateCopy(_state);
        copy.CopyFrom(_state);
        var recorded = new PendingCheckpoint();
        try
        {
            Enqueue(copy.Step, folder => recorded.Written = Write(folder, copy, metrics), abort);
        }
        catch
        {
            _free.Add(copy);
            throw;
        }

        var waited = Stopwatch.GetElapsedTime(start);
        Waited += waited;
        TrainingTelemetry.CheckpointWaits.Record(waited.TotalSeconds, _device);
        return recorded;
    }

    /// <summary>Adds evaluation metrics to a recorded checkpoint, and calls <see cref="TrainingRun.CheckpointWritten"/> again.</summary>
    /// <param name="figures">Computes the metrics on the writer's thread.</param>
    /// <inheritdoc cref="Record"/>
    public void AddEvaluation(
        PendingCheckpoint checkpoint,
        Func<
            CancellationToken,
            (IReadOnlyDictionary<string, double> Metrics, IReadOnlyDictionary<string, string> LeftOut)
        > figures,
        CancellationToken abort
    )
    {
        var start = Stopwatch.GetTimestamp();
        Enqueue(_state.Step, Write, abort);
        Waited += Stopwatch.GetElapsedTime(start);

        WrittenCheckpoint Write(CheckpointFolder _)
        {
            var written = checkpoint.Written
                ?? throw new InvalidOperationException("can't evaluate the checkpoint: it was never written");
            try
            {
                var (metrics, leftOut) = figures(_leaving.Token);
                return _run.Output.WriteWithRetry(
                    () => CheckpointFolder.AddEvaluation(written, metrics, leftOut, _run.Evaluation?.Test.Sha256),
                    _leaving.Token
                );
            }
            catch (OperationCanceledException) when (_leaving.IsCancellationRequested)
            {
                return written; // the evaluation runs when the trial continues
            }
        }
    }

    /// <summary>
    /// Waits until all recorded checkpoints are saved, and <see cref="TrainingRun.CheckpointWritten"/> was called for each of them.
    /// </summary>
    /// <exception cref="CheckpointException">A checkpoint couldn't be written.</exception>
    public void Flush(CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        _run.Output.WaitForWriter(() => _writer.Flush(Timeout, abort));
        Flushed += Stopwatch.GetElapsedTime(start);
        Waited += Stopwatch.GetElapsedTime(start);
    }

    /// <summary>
    /// Cancels running evaluations, whose checkpoints are already saved. Also stops retrying failed writes, because the
    /// training has ended or continues elsewhere.
    /// </summary>
    public void Dispose()
    {
        _leaving.Cancel();
        _writer.Dispose();
        foreach (var copy in _free)
        {
            copy.Dispose();
        }
    }

    private void Enqueue(int step, Func<CheckpointFolder, WrittenCheckpoint> write, CancellationToken abort) =>
        _run.Output.WaitForWriter(() => _writer.Enqueue(step, write, Timeout, abort));

    private TimeSpan Timeout => _run.Evaluation is null ? _timeout : _timeoutWithEvaluation;

    private WrittenCheckpoint Write(
        CheckpointFolder folder,
        StateCopy copy,
        IReadOnlyDictionary<string, double> metrics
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
            var images = GenerateSamples(copy);
            var withSamples = new Dictionary<string, double>(metrics)
            {
                [StepMetrics.EnergyDistance] = _energy.Value.Compute(images),
                [StepMetrics.Diversity] = Diversity.Compute(
                    images,
                    _state.Task.PictureConditions.Count,
                    FixedSamples.PerCondition
                ),
                [StepMetrics.SampleVariance] = SampleVariance.Minimum(
                    images,
                    _state.Task.PictureConditions.Count,
                    FixedSamples.PerCondition
                ),
            };
            var facts = new CheckpointFacts(
                _quorum.TrialId,
                _run.TrialHash,
                _quorum.Epoch,
                _run.Replica.Device.HardwareClass,
                withSamples,
                _run.Trial,
                _run.Replica.Dataset.Sha256,
                (_run.Replica.Dataset as LabelledImages)?.ClassNames,
                _run.Replica.IsInexact,
                _networks,
                _run.Replica.Dataset.Preparation
            );
            var snapshot = copy.ToSnapshot();
            var written = _run.Output.WriteWithRetry(() => folder.Write(snapshot, facts), _leaving.Token);
            _run.Output.WriteWithRetry(() => WritePicture(copy.Step, images), _leaving.Token);
            TrainingTelemetry.CheckpointWrites.Record(Stopwatch.GetElapsedTime(start).TotalSeconds, _device);
            TrainingTelemetry.CheckpointSizes.Record(written.Manifest.Files.Values.Sum(file => file.Bytes), _device);
            TrainingTelemetry.CheckpointTime.Record(written.Manifest.WrittenAt.ToUnixTimeMilliseconds() / 1e3, _device);
            return _run.NotEvaluated is { } reason
                ? _run.Output.WriteWithRetry(
                    () =>
                        CheckpointFolder.AddEvaluation(
                            written,
                            _noMetrics,
                            new Dictionary<string, string> { ["evaluation"] = reason }
                        ),
                    _leaving.Token
                )
                : written;
        }
        finally
        {
            _free.Add(copy);
        }
    }

    /// <summary>
    /// Generates the sample images. The training thread would generate the same bits: the calls and the alignment of the tensors are the same, and
    /// each kernel runs on one thread.
    /// </summary>
    private float[] GenerateSamples(StateCopy copy)
    {
        TorchRuntime.EnterThread();
        return FixedSamples.Generate(_state.Task, copy.Generating, _run.Replica.Config.Seed);
    }

    /// <summary>Returns the class names of the picture's rows. Null if the conditions are images.</summary>
    private IEnumerable<string>? GetRowNames() =>
        _run.Replica.Dataset is LabelledImages { ClassNames: var names }
            ? _state.Task.PictureConditions.Select(condition => SampleGrid.Label(names[condition], condition))
            : null;

    private string WritePicture(int step, float[] images)
    {
        var model = _run.Replica.Config.Model;
        var (rows, columns, values) = SamplePicture.Arrange(_state.Task, images);
        var png = SampleGrid.EncodePng(values, rows, columns, model.Channels, model.ImageSize, GetRowNames());
        var path = Path.Combine(_run.SamplesFolder, $"step-{step:D6}.png");
        try
        {
            Directory.CreateDirectory(_run.SamplesFolder);
            File.WriteAllBytes(path + ".tmp", png);
            File.Move(path + ".tmp", path, overwrite: true);
            return path;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CheckpointException(CheckpointFault.Storage, path, $"cannot be written: {e.Message}", e);
        }
    }

    /// <summary>A checkpoint that is queued for writing or already saved.</summary>
    internal sealed class PendingCheckpoint
    {
        /// <summary>The saved checkpoint, set by the writer's thread. Null until it is saved.</summary>
        public WrittenCheckpoint? Written { get; set; }
    }
}
