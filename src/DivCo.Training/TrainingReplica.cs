using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Export;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// One device's copy of a trial's state: weights, running statistics, optimizer moments and the number of updates. The replica is kept when the
/// trial's set of workers changes. Between two runs of the training loop, it has the state after its last complete update, which may be in the middle
/// of a step. A faulty checkpoint or transfer changes nothing: see <see cref="Overwrite"/>.
/// </summary>
/// <remarks>
/// Only the device's own thread may use the replica. Once it has a state, other threads may call <see cref="Encode"/> and
/// <see cref="Sha256"/> while the replica isn't changing.
/// </remarks>
public sealed class TrainingReplica : IDisposable
{
    /// <summary>Maximum number of <see cref="RecentReports"/>. If rank 0 is replaced while more reports are undelivered, the oldest are lost.</summary>
    private const int MaxReports = 256;

    private readonly TrainingState _state;
    private ReplicaEvaluation? _evaluation;
    private CheckpointResults? _results;
    private long _loadedUpdates = -1;

    /// <summary>False until the tensors were drawn, loaded or received. Until then, their values mean nothing.</summary>
    private bool _isFilled;

    /// <summary>
    /// Creates the state at the start of a trial: the initial weights for its seed, and no updates. The weights are drawn when they are first
    /// needed, so never if another state replaces them before.
    /// </summary>
    /// <exception cref="TrainingConfigException">The config can't be trained on this data set.</exception>
    public TrainingReplica(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        Config = config;
        Dataset = dataset;
        Device = device.WithPrecision(config.Precision);
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        _state = new TrainingState(TaskCatalog.CreateAny(config, dataset, Device), config.Optimizer);
    }

    public TrainingConfig Config { get; }

    public Dataset Dataset { get; }

    /// <summary>The device with the replica's tensors.</summary>
    public ComputeDevice Device { get; }

    /// <summary>
    /// Number of updates since the trial began. A step has one or several updates, such as one of the discriminator and one of the generator.
    /// </summary>
    public long Updates => _state.Updates;

    /// <summary>Number of completed steps.</summary>
    public int Step => _state.Step;

    /// <summary>Number of bytes that <see cref="Encode"/> would return now.</summary>
    public long StateBytes => _state.Canonical.Bytes + Latest.Encode().Length;

    /// <summary>
    /// The trial's last reports before the current state, oldest first. Every rank keeps them and sends them with the state, so the next
    /// rank 0 can deliver them again. Loading a checkpoint clears them.
    /// </summary>
    public IReadOnlyList<StepReport> RecentReports { get; private set; } = [];

    internal TrainingState State
    {
        get
        {
            if (!_isFilled)
            {
                Reset();
            }

            return _state;
        }
    }

    private LatestLosses Latest => new(_state.Losses, RecentReports, IsInexact);

    /// <summary>
    /// True if the trial resumed from a checkpoint of a release or hardware class whose results differ in the last bits. If so, training from the
    /// start wouldn't give exactly the same state.
    /// </summary>
    public bool IsInexact { get; private set; }

    /// <summary>The outlines of the trial's networks. They are kept, so that the replica can be saved even if their files get damaged later.</summary>
    internal IReadOnlyDictionary<string, ReadOnlyMemory<byte>> Outlines => field ??= NetworkOutline.CreateAll(Config);

    /// <summary>True if the current state was loaded from a checkpoint, and wasn't trained further.</summary>
    internal bool IsLoaded => _loadedUpdates == Updates;

    /// <summary>
    /// Returns a SHA-256 over all weights, running statistics and moments, and the number of updates, in lower-case hexadecimal digits. Workers of
    /// a trial with the same number of updates have the same hash, whether they computed, loaded or received the state.
    /// </summary>
    public string Sha256() => State.Canonical.Sha256(Updates);

    /// <summary>Loads the state of a checkpoint.</summary>
    /// <param name="path">The checkpoint's full path, or its name in <paramref name="checkpoints"/>.</param>
    /// <param name="trialHash">SHA-256 of the trial that the checkpoint must belong to.</param>
    /// <returns>The <see cref="Sha256"/> of the loaded state.</returns>
    /// <exception cref="CheckpointException">The checkpoint can't be read or verified, or has other networks. The replica is unchanged.</exception>
    public string Load(CheckpointFolder checkpoints, string path, string trialHash)
    {
        var manifest = checkpoints.ReadManifest(path, trialHash);
        if (manifest.DatasetSha256 is { } trainedOn && trainedOn != Dataset.Sha256)
        {
            throw new CheckpointException(
                CheckpointFault.Foreign,
                path,
                $"was trained on {Dataset.Name} with SHA-256 {trainedOn}, but on this machine the data set has SHA-256 {Dataset.Sha256}: its files were changed; "
                    + "restore the original files, or start a new trial"
            );
        }

        var losses = manifest.Metrics.Where(metric => !ReportedMetrics.IsAuxiliary(metric.Key)).ToDictionary();
        Overwrite(state => checkpoints.LoadInto(state, path, manifest));
        _state.SetProgress((long)manifest.Step * _state.Task.UpdatesPerStep, losses);
        _loadedUpdates = Updates;
        IsInexact =
            manifest.Inexact == true
            || !manifest.HasCurrentArithmetic
            || manifest.HardwareClass != Device.HardwareClass;
        RecentReports = [];
        return CheckpointManifest.StateHash(
            manifest.WeightsSha256,
            manifest.Files[CheckpointReader.OptimizerFile].Sha256,
            Updates
        );
    }

    /// <summary>
    /// Returns to the last complete step, for a GPU that has run short of memory and can't finish the current one. Returns true if the replica then
    /// has trained steps that it hasn't loaded from a checkpoint.
    /// </summary>
    public bool ReturnToCompleteStep() => _state.TryUndoStep() && !IsLoaded && _state.Losses.Count > 0;

    internal void AddReport(StepReport report) => RecentReports = [.. RecentReports.TakeLast(MaxReports - 1), report];

    /// <summary>Resets the replica to the start of the trial.</summary>
    public void Reset()
    {
        TorchRuntime.EnterThread();
        _state.Reset(Config.Seed);
        _isFilled = true;
        _loadedUpdates = -1;
        IsInexact = false;
        RecentReports = [];
    }

    /// <summary>Resets the replica to the start of a trial that continues from another one. Returns a message that says which tensors it took.</summary>
    /// <exception cref="CheckpointException">The checkpoint can't be read. The replica must be discarded.</exception>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    public string StartFrom(SourceCheckpoint source)
    {
        Reset();
        return source.CopyTo(_state);
    }

    /// <summary>
    /// Returns <see cref="StateBytes"/> bytes in pieces: the two files of a checkpoint's tensors, then the newest losses and reports. Each piece is
    /// copied from the tensors when it's taken, and is valid until the next one is. The replica must not change meanwhile.
    /// </summary>
    public IEnumerable<ReadOnlyMemory<byte>> Encode() =>
        State.Canonical.Weights.Encode().Concat(State.Canonical.Moments.Encode()).Append(Latest.Encode());

    /// <summary>Reads the state of another replica of the trial from a stream, and replaces this replica's state with it.</summary>
    /// <param name="source">The stream, which ends with the state.</param>
    /// <param name="bytes">The other replica's <see cref="StateBytes"/>.</param>
    /// <param name="updates">The other replica's <see cref="Updates"/>.</param>
    /// <param name="sha256">The other replica's <see cref="Sha256"/>.</param>
    /// <param name="abort">Checked after the last byte. A stream that blocks must check the token itself.</param>
    /// <exception cref="InvalidDataException">The state doesn't match the announced values, or belongs to other networks.
    /// The message describes the difference.</exception>
    /// <remarks>Exceptions of the stream are passed on unchanged. After any exception, the replica is unchanged.</remarks>
    public void Receive(Stream source, long bytes, long updates, string sha256, CancellationToken abort)
    {
        ArgumentException.ThrowIfNullOrEmpty(sha256);
        ArgumentOutOfRangeException.ThrowIfNegative(updates);
        var canonical = _state.Canonical;
        if (bytes < canonical.Bytes + LatestLosses.MinBytes || bytes > canonical.Bytes + LatestLosses.MaxBytes)
        {
            throw new InvalidDataException(
                $"The announced state has {bytes} bytes; expected {canonical.Bytes} plus at most {LatestLosses.MaxBytes} for losses: it belongs to other networks."
            );
        }

        LatestLosses latest = null!;
        Overwrite(state =>
        {
            state.Read(source, updates, sha256);
            var trailer = new byte[bytes - canonical.Bytes];
            if (source.ReadAtLeast(trailer, trailer.Length, throwOnEndOfStream: false) < trailer.Length)
            {
                throw new InvalidDataException($"The state ended before the {bytes} bytes announced.");
            }

            latest = LatestLosses.Decode(trailer);
            if (source.ReadByte() >= 0)
            {
                throw new InvalidDataException($"The state has more bytes than the {bytes} announced.");
            }

            abort.ThrowIfCancellationRequested();
        });
        _state.SetProgress(updates, latest.Losses);
        RecentReports = latest.Reports;
        _loadedUpdates = -1;
        IsInexact = latest.IsInexact;
    }

    /// <summary>Returns the object that evaluates the states of this replica. The first call creates it, and later runs reuse it.</summary>
    /// <exception cref="EvaluationException">A setting is out of range, or a file doesn't contain the expected weights.</exception>
    internal ReplicaEvaluation OpenEvaluation(TrialEvaluation evaluation) =>
        _evaluation ??= new ReplicaEvaluation(evaluation, Config, Dataset, Device);

    /// <summary>
    /// Waits until the previous run no longer computes results of checkpoints, and keeps the next run's instead. A run doesn't wait for this
    /// computation when it ends, so that a worker can halt or save its state right away.
    /// </summary>
    internal void ReplaceResults(CheckpointResults? next)
    {
        _results?.Dispose();
        _results = next;
    }

    public void Dispose()
    {
        ReplaceResults(null);
        _evaluation?.Dispose();
        _state.Dispose();
        Device.ReleaseMemory();
    }

    /// <summary>
    /// Replaces the tensors. A replica without a state reads directly into them. Otherwise, it reads into a copy first, because its own state may be
    /// the only one left if the new one is faulty.
    /// </summary>
    /// <param name="read">Fills tensors, and throws if they are faulty.</param>
    private void Overwrite(Action<CanonicalState> read)
    {
        using var copy = _isFilled ? new StateCopy(_state) : null;
        read(copy?.Canonical ?? _state.Canonical);
        copy?.CopyTo(_state);
        _isFilled = true;
    }
}
