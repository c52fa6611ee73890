using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>
/// One device's copy of a trial's state: weights, buffers, the optimizers' state and the number of updates. The replica is kept when the trial's set
/// of workers changes. Between two runs of the training loop, it has the state after its last complete update, which may be in the middle of a step.
/// A damaged checkpoint or transfer changes nothing.
/// </summary>
/// <remarks>
/// Only the device's own thread may use the replica. After <see cref="Sha256"/>, <see cref="Load"/> or <see cref="Receive"/>, other threads may
/// call <see cref="Encode"/> and <see cref="Sha256"/> while the replica isn't changing.
/// </remarks>
public abstract class Replica(TrainingConfig config) : IDisposable
{
    /// <summary>Maximum number of <see cref="RecentReports"/>. If rank 0 is replaced while more reports are undelivered, the oldest are lost.</summary>
    private const int MaxReports = 256;

    private CheckpointResults? _results;
    private long _loadedUpdates = -1;

    /// <remarks>In a check, the step's own data may still change its steps and its batch size.</remarks>
    public TrainingConfig Config { get; protected set; } = config;

    /// <summary>The training images of a built-in task. Null for a loop, which reads its own data.</summary>
    public TrainedData? Data { get; protected init; }

    /// <summary>The class of the replica's device. Devices of one class compute the same bits.</summary>
    public abstract string HardwareClass { get; }

    /// <summary>
    /// Position in the trial, in updates. A step has one or several updates, such as one of the discriminator and one of the generator.
    /// A step of a user's loop counts as one.
    /// </summary>
    public abstract long Updates { get; }

    /// <summary>Number of completed steps.</summary>
    public int Step => (int)(Updates / UpdatesPerStep);

    /// <summary>
    /// The trial's last reports before the current state, oldest first. Every rank keeps them and sends them with the state, so the next
    /// rank 0 can deliver them again. Loading a checkpoint clears them.
    /// </summary>
    public IReadOnlyList<StepReport> RecentReports { get; private set; } = [];

    /// <summary>
    /// True if training from the start might not give exactly the same state. The trial has <c>exact: false</c>, has failed an audit, or has resumed from a checkpoint of
    /// another hardware class, from one whose proof has failed, or from one that lacks state which an audit has named. Or its libraries have changed.
    /// </summary>
    public bool IsInexact
    {
        get => field || !PromisesEqualBits || HasLostExactness;
        protected set;
    }

    /// <summary>False if the user has given up the promise, so that even the workers' states may differ.</summary>
    public bool PromisesEqualBits => Config.Step?.IsExact != false;

    public bool IsBetweenSteps => Updates % UpdatesPerStep == 0;

    /// <inheritdoc cref="CheckpointManifest.Proofs"/>
    public IReadOnlyList<TrainedProof> Proofs { get; protected set; } = [];

    /// <summary>True if the current state was loaded from a checkpoint, and wasn't trained further.</summary>
    public bool IsLoaded => _loadedUpdates == Updates;

    /// <summary>Time of the steps since the last checkpoint. It outlasts a run, because the workers may change more often than checkpoints are due.</summary>
    internal TimeSpan UnsavedTime { get; set; }

    /// <summary>Number of earlier checkpoints that may still have their copies when the state is copied again. Only rank 0 knows it.</summary>
    public int SpareCopies { get; protected set; }

    /// <summary>True for a loop with a validation.</summary>
    public bool Validates { get; protected init; }

    /// <summary>True if the latest step has ended with a loop's validation.</summary>
    public bool IsValidated => Validates && ReadHistory().Validation?.Step == Step;

    /// <summary>True for most validations of a loop with many short epochs. They get no audit, and their checkpoints no proof of their own.</summary>
    public virtual bool SkipsChecks => false;

    /// <summary>True if the current state is validated, or if every run saves it, however long the trial is.</summary>
    internal bool IsAtRegularCheckpoint =>
        IsBetweenSteps && (IsValidated || Step % Config.CheckpointEvery == 0) && ReadHistory().HasUpdates;

    /// <summary>The arguments with which the current state was loaded. Null unless it <see cref="IsLoaded"/>.</summary>
    protected LoadedCheckpoint? Loaded
    {
        get => IsLoaded ? field : null;
        private set;
    }

    /// <summary>Null unless the setup of a loop has seeded PyTorch itself.</summary>
    public virtual SeededStart? SeededStart => null;

    /// <inheritdoc cref="CheckpointManifest.StateDict"/>
    public virtual IReadOnlyList<StateDictEntry>? StateDict => null;

    /// <summary>False if this rank has only some shards' state, or has lost it in the middle of a step.</summary>
    public virtual bool HasWholeState => true;

    /// <summary>Number of steps in one pass over the data. Null if they have no length.</summary>
    public virtual double? StepsPerEpoch => null;

    /// <summary>Why the training waits for its data. Null if no reason is known.</summary>
    public virtual string? DataWarning => null;

    /// <summary>Why the steps are slower than they could be. Null if no reason is known.</summary>
    public virtual string? SpeedWarning => null;

    /// <summary>The versions of the libraries that a loop has imported. Empty for a built-in task, whose hardware class names its libraries.</summary>
    protected IReadOnlyDictionary<string, string> Libraries { get; set; } = new Dictionary<string, string>();

    /// <summary>True if the present run has found a reason why the trial is inexact, such as a failed audit.</summary>
    protected virtual bool HasLostExactness => false;

    protected abstract int UpdatesPerStep { get; }

    /// <summary>
    /// Returns a SHA-256 over all tensors of the state and the number of updates, in lower-case hexadecimal digits. Workers of a trial with the same
    /// number of updates have the same hash, whether they computed, loaded or received the state.
    /// </summary>
    public abstract string Sha256();

    /// <summary>Returns the main memory that another worker of this trial would take.</summary>
    public abstract long EstimateHostBytes();

    /// <summary>Throws if this replica's measured memory shows that the machine can't hold so many.</summary>
    /// <param name="workers">The number of the trial's workers on this machine.</param>
    /// <param name="allWorkers">Their number on all machines. Null if it may change.</param>
    public virtual void CheckMemory(int workers, int? allWorkers) { }

    /// <summary>
    /// Returns to the last complete step, for a GPU that has run short of memory and can't finish the current one. Returns true if the replica then
    /// has trained steps that it hasn't loaded from a checkpoint.
    /// </summary>
    public virtual bool ReturnToCompleteStep() => false;

    /// <summary>Loads the state of a checkpoint.</summary>
    /// <param name="path">The checkpoint's full path, or its name in <paramref name="checkpoints"/>.</param>
    /// <param name="trialHash">SHA-256 of the trial that the checkpoint must belong to.</param>
    /// <param name="acceptsInexact">True to go on as inexact if the training no longer computes what it did.</param>
    /// <param name="isUnproven">True if the checkpoint has failed a <see cref="BuildCheck"/>, so that the trial is inexact.</param>
    /// <returns>The <see cref="Sha256"/> of the loaded state.</returns>
    /// <exception cref="CheckpointException">The checkpoint can't be read or verified, or has other networks. The replica is unchanged.</exception>
    /// <exception cref="TrainingConfigException">A user's step no longer computes what it did. The replica must be discarded.</exception>
    public string Load(
        CheckpointFolder checkpoints,
        string path,
        string trialHash,
        bool acceptsInexact = false,
        bool isUnproven = false
    )
    {
        var manifest = checkpoints.ReadManifest(path, trialHash);
        if (manifest is { KeptFrom: null, DatasetSha256: { } trainedOn } && trainedOn != Data?.Sha256)
        {
            throw new CheckpointException(
                CheckpointFault.Foreign,
                path,
                $"was trained on {Data?.Name} with SHA-256 {trainedOn}, but on this machine the data set has SHA-256 {Data?.Sha256}: its files were changed; "
                    + "restore the original files, or start a new trial"
            );
        }

        var history = new TrainingHistory
        {
            Losses = manifest.Metrics.Where(metric => !MetricNames.IsAuxiliary(metric.Key)).ToDictionary(),
            RecentLoss = manifest.RecentLoss,
            Summaries = manifest.Summaries ?? TrainingHistory.Empty.Summaries,
            Plateau = manifest.Plateau,
            Validation = manifest.Validation,
            Skips = manifest.Skips ?? SkipHistory.None,
            Timeline = manifest.Timeline ?? Timeline.Empty,
            HasUpdates = true,
        };
        var isWhole = LoadTensors(checkpoints, path, manifest, history);
        var change = FindChange(checkpoints.PathOf(path), manifest);
        if (change is not null && !acceptsInexact)
        {
            throw change;
        }

        _loadedUpdates = Updates;
        Loaded = new(path, acceptsInexact, isUnproven);
        var hasLostState = !isWhole && Step < Config.Steps;
        IsInexact = !StaysExact(manifest) || isUnproven || change is not null || hasLostState;
        Proofs = [.. (manifest.Proofs ?? []).Take(2)];
        RecentReports = [];
        UnsavedTime = TimeSpan.Zero;
        return CheckpointManifest.StateHash(
            manifest.WeightsSha256,
            manifest.Files[CheckpointReader.OptimizerFile].Sha256,
            Updates
        );
    }

    /// <summary>Resets the replica to the start of the trial.</summary>
    public void Reset()
    {
        ResetTensors();
        _loadedUpdates = -1;
        IsInexact = false;
        Proofs = [];
        RecentReports = [];
        UnsavedTime = TimeSpan.Zero;
    }

    /// <summary>Resets the replica to the start of a trial that continues from another one.</summary>
    /// <param name="origin">The trial's <c>origin</c>, which the checkpoint in <paramref name="folder"/> must match.</param>
    /// <exception cref="CheckpointException">The checkpoint can't be read. The replica must be discarded.</exception>
    /// <exception cref="TrainingConfigException">The networks have nothing in common with those of the checkpoint.</exception>
    public TakenState StartFrom(string folder, string origin)
    {
        Reset();
        return TakeTensors(folder, origin);
    }

    /// <summary>Returns the number of bytes that <see cref="Encode"/> would return now. That may copy the state from a child.</summary>
    public long CountStateBytes() => CountTensorBytes() + EncodeTrailer().Length;

    /// <summary>
    /// Returns <see cref="CountStateBytes"/> bytes in pieces: the two files of a checkpoint's tensors, then the newest losses and reports. Each piece is
    /// copied when it's taken, and is valid until the next one is. The replica must not change meanwhile.
    /// </summary>
    public IEnumerable<ReadOnlyMemory<byte>> Encode() => EncodeTensors().Append(EncodeTrailer());

    /// <summary>Reads the state of another replica of the trial from a stream, and replaces this replica's state with it.</summary>
    /// <param name="source">The stream, which ends with the state.</param>
    /// <param name="bytes">The other replica's <see cref="CountStateBytes"/>.</param>
    /// <param name="updates">The other replica's <see cref="Updates"/>.</param>
    /// <param name="sha256">The other replica's <see cref="Sha256"/>.</param>
    /// <param name="abort">Checked after the last byte. A stream that blocks must check the token itself.</param>
    /// <exception cref="InvalidDataException">The state doesn't match the announced values, or belongs to other networks.
    /// The message describes the difference.</exception>
    /// <remarks>Exceptions of the stream are passed on unchanged. After those and after the one above, the replica is unchanged.</remarks>
    public void Receive(Stream source, long bytes, long updates, string sha256, CancellationToken abort)
    {
        ArgumentException.ThrowIfNullOrEmpty(sha256);
        ArgumentOutOfRangeException.ThrowIfNegative(updates);
        var transfer = new StateTransfer(source, bytes, updates, sha256, abort);
        var trailer = ReceiveTensors(transfer);
        RecentReports = trailer.Reports;
        _loadedUpdates = -1;
        IsInexact = trailer.IsInexact;
        Proofs = trailer.Proofs;
    }

    public void Dispose()
    {
        ReplaceResults(null);
        FreeDevice();
        GC.SuppressFinalize(this);
    }

    /// <summary>Returns the numbers of all updates so far. Waits for a GPU that has new ones.</summary>
    public abstract TrainingHistory ReadHistory();

    internal void AddReport(StepReport report)
    {
        RecentReports = [.. RecentReports.TakeLast(StateTrailer.CountFitting(report, MaxReports) - 1), report];
        ReplaceHistory(ReadHistory().AfterReport());
    }

    /// <summary>Returns true if <see cref="Load"/> itself finds out whether this build computes a checkpoint's next step as another build did.</summary>
    public virtual bool HasWholeRehearsal(WrittenCheckpoint checkpoint) => false;

    /// <summary>Returns true unless the trial is inexact after a checkpoint, whatever its proofs say.</summary>
    internal bool StaysExact(CheckpointManifest manifest) =>
        PromisesEqualBits && manifest.Inexact != true && manifest.HardwareClass == HardwareClass;

    internal void SetPlateau(Plateau plateau) => ReplaceHistory(ReadHistory() with { Plateau = plateau });

    /// <summary>Returns the names of the state's tensors that have a NaN or an infinity. Call it between two steps.</summary>
    public abstract IReadOnlyList<string> ListNonFinite();

    /// <summary>Returns bytes by which the workers of a trial compare their states. Unlike <see cref="Sha256"/>, they may come from the device.</summary>
    public abstract byte[] ComputeChecksum();

    /// <summary>
    /// Waits until the previous run no longer computes results of checkpoints, and keeps the next run's instead. A run doesn't wait for this
    /// computation when it ends, so that a worker can halt or save its state right away.
    /// </summary>
    public void ReplaceResults(CheckpointResults? next)
    {
        _results?.Dispose();
        _results = next;
    }

    /// <summary>Prepares the calling thread and the device for the steps of a run.</summary>
    public abstract IStepRunner OpenSteps(TrainingRun run);

    /// <summary>Returns the part of a run that measures its checkpoints. Call it after <see cref="OpenSteps"/>.</summary>
    /// <param name="results">Null on all ranks but 0.</param>
    public abstract RunMeasurement OpenMeasurement(
        TrainingRun run,
        CheckpointResults? results,
        PauseExchange exchange,
        CancellationToken abort
    );

    /// <summary>Does what a step needs before it's checked and reported. Every rank calls it.</summary>
    public abstract void FollowStep(TrainingRun run, DueWork due, PauseExchange exchange, CancellationToken abort);

    /// <summary>Collects the evidence that is due for an exact resume from a checkpoint. Every rank calls it after a step, unless that has diverged.</summary>
    public abstract void Prove(DueWork due, CancellationToken abort);

    /// <summary>Lets rank 0 save the current state. Every rank calls it before a checkpoint.</summary>
    public virtual void PrepareCheckpoint() { }

    /// <summary>Returns the name of each row in the whole batch of a step, such as its file.</summary>
    /// <param name="step">Counted from 1.</param>
    public abstract IReadOnlyList<string> NameRows(int step, Deadline deadline);

    /// <summary>Returns why the training can't go on. Null if it may go on, or be saved. Every rank calls it, between two steps.</summary>
    /// <param name="checksState">True before a checkpoint. That reads the whole state.</param>
    public abstract Divergence? FindDivergence(bool checksState);

    /// <summary>Trains until a step spoils the state, and explains that step. Null if none does. The replica must be discarded afterwards.</summary>
    /// <param name="end">The step after which the state wasn't finite.</param>
    /// <exception cref="ExaminationException">The time is up.</exception>
    public abstract Finding? FindSpoilingStep(IStepRunner steps, int end, Deadline deadline);

    /// <summary>Returns the learning rates, by the places where the user sets them. Doesn't wait for the device.</summary>
    public abstract IReadOnlyDictionary<string, double> ListRates();

    /// <summary>Copies the state for a checkpoint. Call it between two steps.</summary>
    /// <param name="isRecomputed">True for a recomputation, which needs no proof, and keeps the copy during further steps.</param>
    public abstract ICheckpointContent Copy(bool isRecomputed = false);

    /// <summary>Throws if the device may have computed other bits than usual, so that nothing from it may be saved.</summary>
    public virtual void ThrowIfUnreliable() { }

    /// <summary>Returns the error for a checkpoint that was just loaded, if the training no longer computes what it did. Otherwise null.</summary>
    protected abstract Exception? FindChange(string folder, CheckpointManifest manifest);

    /// <summary>Returns why a trial can't continue exactly, with the user's choices.</summary>
    /// <param name="fits">False if the checkpoint can't even be loaded.</param>
    /// <param name="start">Names the means by which a new sweep starts from these weights.</param>
    protected static string DescribeChange(CheckpointManifest manifest, string change, bool fits, string start)
    {
        var problem = $"the trial can't continue exactly from step {manifest.Step}: {change}";
        var inexact = fits ? "go on as inexact by adding inexact=True (--inexact), " : "";
        return $"{problem}. Its checkpoints are kept. You can undo the change, {inexact}train anew with resume=False (--no-resume), "
            + $"or train on in a new sweep with {start}";
    }

    protected abstract void ReplaceHistory(TrainingHistory history);

    /// <summary>Returns the number of bytes that <see cref="EncodeTensors"/> would return now.</summary>
    protected abstract long CountTensorBytes();

    protected abstract void ResetTensors();

    /// <summary>Loads a checkpoint's state. Returns false if the training is known to carry further state, which checkpoints don't hold.</summary>
    /// <inheritdoc cref="Load" path="/exception"/>
    protected abstract bool LoadTensors(
        CheckpointFolder checkpoints,
        string path,
        CheckpointManifest manifest,
        TrainingHistory history
    );

    /// <summary>Takes the tensors of another trial into the initial state.</summary>
    /// <inheritdoc cref="StartFrom"/>
    protected abstract TakenState TakeTensors(string folder, string origin);

    protected abstract IEnumerable<ReadOnlyMemory<byte>> EncodeTensors();

    /// <summary>Reads and verifies the whole transfer, and only then replaces the state. Returns the transfer's losses and reports.</summary>
    protected abstract StateTrailer ReceiveTensors(StateTransfer transfer);

    protected abstract void FreeDevice();

    private byte[] EncodeTrailer() =>
        new StateTrailer(ReadHistory(), RecentReports, IsInexact) { Proofs = Proofs, Libraries = Libraries }.Encode();

    protected sealed record LoadedCheckpoint(string Path, bool AcceptsInexact, bool IsUnproven);
}
