using System.Diagnostics.CodeAnalysis;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The replica of a user's step. Its tensors are in a child Python, which runs the user's code with the user's PyTorch.</summary>
/// <remarks>Every member may throw a <see cref="ChildException"/>. The replica must then be discarded.</remarks>
public sealed class PythonReplica : Replica
{
    private readonly ChildHost _host;
    private PythonState _state;

    /// <summary>That of this device's first child. The ranks can't compare their later ones, which are different shards.</summary>
    private readonly StepFingerprint _fingerprint;

    /// <summary>True if the children of several shards take a state at once. Otherwise it waits for the next run.</summary>
    private bool _hasShards;

    /// <summary>The libraries that differ from those which have trained the state, or from another rank's. Null if none does.</summary>
    private string? _libraryChange;

    /// <summary>Starts a child, creates the step with the trial's seed and arguments, and rehearses its first step.</summary>
    /// <exception cref="ChildException">The child can't start, or the user's code has failed.</exception>
    /// <exception cref="TrainingConfigException">The trial's settings don't fit the step or its data. The message has a line for each error.</exception>
    /// <exception cref="StoredFileException">The step's bundle is missing or damaged.</exception>
    public PythonReplica(TrainingConfig config, ChildHost host, CancellationToken cancel)
        : base(config)
    {
        _host = host;
        UseState(Start(cancel));
        _fingerprint = _state.Fingerprint;
        Config = _state.Config;
        Validates = _state.Definition.Validates;

        // On a CPU, the writer takes its time from the training anyway.
        SpareCopies = Memory.IsOnGpu ? 1 : 0;
    }

    public override string HardwareClass => _host.HardwareClass;

    public override long Updates => _state.Step;

    public override SeededStart? SeededStart => _state.SeededStart;

    /// <summary>Lines that say how the step is trained: the rows of a shard, the networks, and what checkpoints hold.</summary>
    public IReadOnlyList<string> Summary => [DescribeShards(), .. _state.Probe.Summary];

    /// <summary>Lines that say where the training may differ from what the step's author expects.</summary>
    public IReadOnlyList<string> Warnings => _state.Probe.Warnings;

    /// <summary>Names of the losses in the first step, as metrics. The main loss comes first.</summary>
    public IReadOnlyList<string> LossNames => [.. _state.LossNames];

    /// <summary>Number of the loop's optimizers.</summary>
    public int OptimizerCount => _state.Probe.Optimizers;

    /// <summary>The versions of Python, PyTorch and the step's libraries, such as "python 3.13.1, torch 2.10.0".</summary>
    public string Versions => _state.Definition.DescribeVersions();

    /// <summary>True if a <c>batch_sampler</c> chooses the rows, whatever <c>batch_size</c> says.</summary>
    public bool HasSampler => _state.Definition.Rows is { HasSampler: true, IsStream: false };

    /// <inheritdoc cref="PythonStepLoader.Describe"/>
    public LoaderSpec? Loader => PythonStepLoader.Describe(Config.Spec, _state.Definition.Rows);

    /// <remarks>Each run creates the untrained state of several shards anew.</remarks>
    public override bool HasWholeState => !_state.IsSharded || (_state.Tensors.HasFiles && HasTrained);

    public override double? StepsPerEpoch => _state.Definition.Rows?.EpochSteps;

    public override bool SkipsChecks => IsValidated && !AuditSchedule.IsAudited(ReadHistory().Validation!);

    /// <summary>Number of the shards that run on this device.</summary>
    public int ChildCount => Python.Group.Children.Count;

    public StepMemory Memory => _state.Memory;

    /// <summary>The step in its child.</summary>
    internal PythonStep Python => _state.Python;

    /// <inheritdoc cref="PythonStepOutline.Inputs"/>
    internal IReadOnlyList<Observation> Inputs => _state.Inputs;

    /// <summary>The checksums of the rehearsal from the initial weights.</summary>
    internal StateProof FirstProof => _state.Probe.Proof;

    /// <remarks>A proof is only a sample, so it can't show that other libraries compute the same.</remarks>
    protected override bool HasLostExactness => _state.Audits.HasFailedAudit || _libraryChange is not null;

    protected override int UpdatesPerStep => 1;

    /// <summary>True if the training is known to carry state that checkpoints don't hold.</summary>
    private bool HasUnsavedState => Python.Carried is not null;

    private bool HasTrained => Step > 0;

    private bool WaitsForShards => _state.IsSharded && !_hasShards;

    /// <remarks>That is the most that the children have had.</remarks>
    public override long EstimateHostBytes() => Python.Group.Children.Sum(child => child.PeakBytes);

    public override void CheckMemory(int workers, int? allWorkers) =>
        (Memory with { AllWorkers = allWorkers }).ThrowIfAbove(HostMemory.JobBytes, workers);

    /// <summary>Returns a text for each library that a call has seen in another version, such as "torch 2.10.0 instead of 2.11.0".</summary>
    public IReadOnlyList<string> CompareLibraries(StepObservations call) =>
        LibraryVersions.Compare(call.Libraries, _state.Definition.Libraries, (name, theirs, own) =>
            $"{name} {own} instead of {theirs}"
        );

    public override string Sha256() => _state.Tensors.Sha256();

    /// <summary>Recomputes the next step, which the child reports to <paramref name="recording"/>, and ends the recording.</summary>
    public void RecordStep(Recomputation recomputation, StepRecording recording)
    {
        if (_state.IsSharded)
        {
            _state.Tensors.Reload(); // a recording has no rehearsals, and the proof's has read the next batch
        }

        try
        {
            recomputation.Run(Step + 1, _ => recording.End(FetchFiles()));
        }
        catch (ChildException e) when (e.IsCodeError && recording.IsInStep)
        {
            // The user's process will raise the same error, where a debugger can stop.
            recording.End(result: null);
        }
    }

    /// <inheritdoc cref="CheckedStep.Keep"/>
    public void KeepForFirstTrial() => CheckedStep.Keep(_state, _host);

    public override IStepRunner OpenSteps(TrainingRun run)
    {
        if (WaitsForShards)
        {
            StartShards(run);
        }

        if (_libraryChange is not null && PromisesEqualBits)
        {
            _host.Warned(_libraryChange);
        }

        return new PythonStepRunner(_state, run);
    }

    public override RunMeasurement OpenMeasurement(
        TrainingRun run,
        CheckpointResults? results,
        PauseExchange exchange,
        CancellationToken abort
    ) => new LoopMeasurement(_state, run, results, exchange, abort);

    public override bool HasWholeRehearsal(WrittenCheckpoint checkpoint) =>
        CanCompareRehearsal(checkpoint.Manifest)
        && PythonStepOutline.Read(checkpoint.Path, checkpoint.Manifest) is { Proof: not null, IsLast: false };

    public override void PrepareCheckpoint() => _state.Audits.PrepareCheckpoint();

    /// <summary>Waits until the host has room for a copy of a large state, if a checkpoint or an audit is about to make one.</summary>
    public override void FollowStep(TrainingRun run, DueWork due, PauseExchange exchange, CancellationToken abort)
    {
        if (Memory.HasLargeState && (due.Checkpoint || _state.IsAuditDue))
        {
            exchange.WaitForResults(SpareCopies, abort); // the writer of a checkpoint has its copy
        }
    }

    /// <summary>Audits a checkpoint: checks that the rest of the training depends only on what it holds. A stop leaves that to the next run.</summary>
    public override void Prove(DueWork due, CancellationToken abort)
    {
        if (Python.Group.Leads && (due.Checkpoint || due.End == RunEnd.Stop))
        {
            Python.ReportLateReads(abort);
        }

        if (due.End == RunEnd.Stop)
        {
            _state.Tensors.Assemble();
            _state.Audits.ProveStop(_state.ValidatesNext);
        }
        else if (due.Checkpoint && (due.End == RunEnd.Close || !SkipsChecks))
        {
            // Save the state that the shards have just compared. An audit may rename found values, or leave the children ahead.
            _state.Tensors.Assemble();
            _state.Audits.Audit(mayTrain: due is { End: RunEnd.None, MayEndEarly: false }, abort);
        }
    }

    /// <inheritdoc cref="StateTensors.FetchFiles"/>
    internal StateFiles FetchFiles() => _state.Tensors.FetchFiles();

    public override TrainingHistory ReadHistory() => _state.History.Current;

    public override IReadOnlyList<string> ListNonFinite() => _state.Tensors.ListNonFinite();

    public override byte[] ComputeChecksum() => _state.Tensors.ComputeChecksum();

    public override IReadOnlyList<string> NameRows(int step, Deadline deadline)
    {
        using var loan = Python.Borrow(deadline.Abort);
        return [.. _state.NameRows(step).SelectMany(shard => shard).Select(ChildFinding.Clean)];
    }

    public override Divergence? FindDivergence(bool checksState)
    {
        if (checksState)
        {
            _state.Tensors.BeginCheckpoint();
        }

        return checksState || MayBeSpoiled() ? Divergence.FindInState(this) : null;
    }

    public override Finding? FindSpoilingStep(IStepRunner steps, int end, Deadline deadline)
    {
        using var loan = Python.Borrow(deadline.Abort);
        return PythonStepExperiments.FindSpoilingStep(_state, steps, end, deadline);
    }

    public override IReadOnlyDictionary<string, double> ListRates() =>
        _state.Definition.Networks.ToDictionary(
            network => $"the learning rate of {network}",
            network => _state.History.Current.Gauges.GetValueOrDefault(MetricNames.RatePrefix + network, double.NaN)
        );

    public override ICheckpointContent Copy(bool isRecomputed = false)
    {
        var (files, outline) = _state.Copy(proves: !isRecomputed && !SkipsChecks);
        if (isRecomputed)
        {
            return new Content(Step, files, outline);
        }

        var lacksRoom =
            Memory.HasLargeState && !Memory.HasRoomForCopy(HostMemory.MeasureFreeBytes(), HostMemory.JobBytes);
        SpareCopies = Memory.IsOnGpu && !lacksRoom ? 1 : 0;
        return new Content(Step, files, outline) { Write = lacksRoom ? _state.Copies.BeginWrite() : null };
    }

    protected override void ReplaceHistory(TrainingHistory history) => _state.History.Current = history;

    protected override long CountTensorBytes() => _state.Tensors.FetchFiles().Bytes;

    protected override void ResetTensors()
    {
        _libraryChange = null;
        if (!_state.IsInitial)
        {
            ReplaceResults(null);
            _state.Dispose();
            UseState(Start(CancellationToken.None));
        }
    }

    protected override bool LoadTensors(
        CheckpointFolder checkpoints,
        string path,
        CheckpointManifest manifest,
        TrainingHistory history
    )
    {
        var folder = Path.GetFullPath(path, checkpoints.Root);
        var outline = PythonStepOutline.Read(folder, manifest);
        using var files = StateFiles.Read(folder, manifest, _state.Copies);
        PythonCheckpoint.RequireTrust(manifest, Config);

        if (WaitsForShards)
        {
            Store(files, manifest.Step, history);
            NoteLibraries(outline.Versions);
            return !HasUnsavedState;
        }

        // A child that has trained further may have changed tensors that this checkpoint leaves out.
        ResetTensors();
        try
        {
            _state.Load(files.Share(), manifest.Step, history);
        }
        catch (ChildException e) when (e.Fault == ChildFault.Changed)
        {
            throw CreateRefusal(manifest, outline, e.Message, fits: false);
        }

        NoteLibraries(outline.Versions);

        // Changed code may declare that state now.
        Python.Note(manifest.KeptFrom is null ? outline.Carried : null);
        return !HasUnsavedState;
    }

    protected override Exception? FindChange(string folder, CheckpointManifest manifest)
    {
        var outline = PythonStepOutline.Read(folder, manifest);
        var isKept = manifest.KeptFrom is not null;
        var firstProof = isKept || outline.IsLast || !_state.IsSharded ? outline.FirstProof : null;
        var hasProof = (outline.Proof ?? firstProof) is not null;
        var change = outline switch
        {
            _ when !CanCompareRehearsal(manifest) || WaitsForShards => null,
            { HasFeed: false } when Config.Step!.IsExact =>
                "that build has seeded each step anew, so the checkpoint has no random generators to go on with",

            // The proof would hold, because it's computed with the checkpoint's values.
            _ when isKept && _state.Tensors.ListOverwritten(outline) is [var name, ..] =>
                $"the loop now gives other values to the untrained tensor {ChildFinding.Clean(name)}, but the checkpoint restores the old ones",
            _ when hasProof && !isKept && outline.Rows != _state.Definition.Rows?.Fingerprint =>
                "the Dataset has other examples",
            { Proof: { } proof, IsLast: false } => PythonStepOutline.FindChange(
                proof,
                _state.Audits.Prove(isLast: false),
                "next"
            ),
            _ => CompareFirstStep() ?? CompareLastStep(),
        };
        return change is null ? null : CreateRefusal(manifest, outline, change, fits: true);

        string? CompareFirstStep()
        {
            var change = firstProof is null ? null : PythonStepOutline.FindChange(firstProof, FirstProof, "first");
            if (change is null && isKept && Step < Config.Steps && Config.Step!.IsExact)
            {
                _host.Warned(
                    $"divco couldn't test your changes on step {Step + 1}, only on the first step. If they act later, as "
                        + "the length of a schedule does, the weights differ from those of one long training; for those, pass resume=False"
                );
            }

            return change;
        }

        // Another build may have had other checksums, and a BuildCheck has recomputed its steps.
        string? CompareLastStep() =>
            outline.Proof is { } proof && !manifest.IsOfOtherBuild
                ? PythonStepOutline.FindChange(proof, _state.Audits.Prove(isLast: true), "last")
                : null;
    }

    /// <remarks>Only a recomputation gets here, with its own trial's checkpoint, after the code or the data have changed.</remarks>
    protected override TakenState TakeTensors(string folder, string origin)
    {
        var manifest = CheckpointReader.ReadManifest(folder, trialHash: null, anyName: true).Manifest;
        LoadTensors(new(Path.GetDirectoryName(folder)!), folder, manifest, TrainingHistory.Empty);
        return new($"takes the state of step {manifest.Step}", IsWhole: true);
    }

    protected override IEnumerable<ReadOnlyMemory<byte>> EncodeTensors() => _state.Tensors.FetchFiles().Encode();

    protected override StateTrailer ReceiveTensors(StateTransfer transfer)
    {
        using var files = _state.Copies.Get(
            transfer.Sha256,
            () => ReadFiles(transfer),
            known => transfer.Skip(known.Bytes),
            transfer.Abort
        );
        var trailer = transfer.ReadTrailer(files.Bytes);
        if (WaitsForShards)
        {
            Store(files, checked((int)transfer.Updates), trailer.History);
        }
        else
        {
            _state.Load(files.Share(), checked((int)transfer.Updates), trailer.History);
        }

        NoteLibraries(trailer.Libraries);
        return trailer;
    }

    protected override void FreeDevice() => _state.Dispose();

    /// <summary>Returns true if reading the whole state is worth its cost, although no checkpoint is due.</summary>
    /// <remarks>Not every NaN in the state shows in a loss or a norm, and the next checkpoint may be hours away.</remarks>
    private bool MayBeSpoiled()
    {
        var history = ReadHistory();
        var hasSign = !history.Losses.Values.Concat(history.Gauges.Values).All(double.IsFinite);
        return (hasSign || IsValidated || Step % DueWork.CheckEvery == 0) && !_state.Tensors.IsFinite();
    }

    private static StateFiles ReadFiles(StateTransfer transfer)
    {
        using var files = StateFiles.Read(transfer.Source, Math.Min(transfer.Bytes, HostMemory.Bytes));
        if (files.Sha256(transfer.Updates) is var actual && actual != transfer.Sha256)
        {
            throw new InvalidDataException(
                $"The state has SHA-256 {actual}, but {transfer.Sha256} was announced: it was damaged in transit."
            );
        }

        return files.Share();
    }

    private bool CanCompareRehearsal(CheckpointManifest manifest) => manifest.HardwareClass == HardwareClass;

    [MemberNotNull(nameof(_state))]
    private void UseState(PythonState state)
    {
        _state = state;
        Libraries = state.Definition.Libraries;
    }

    /// <summary>Creates the untrained state, without the other workers. Unless there are none, it only starts shard 0.</summary>
    private PythonState Start(CancellationToken cancel)
    {
        var state = PythonStep.StartAlone(Config, seat => new PythonState(Config, _host, seat, cancel));
        _hasShards = state.IsSharded && _host.Shards != HostedShards.Assigned;
        if (!_hasShards || _host.Shards == HostedShards.First || state.Python.Group.Seat is not null)
        {
            return state;
        }

        state.Dispose();
        return new PythonState(Config, _host, new(Config.DataShards, Communicator: null), cancel);
    }

    /// <summary>Replaces the children with one for each of this rank's shards, and gives them the state. Their constructors may need all ranks.</summary>
    private void StartShards(TrainingRun run)
    {
        var messages = new RankMessages(run.Communicator, () => 0);
        _fingerprint.Compare(run.Communicator, messages);
        var ranks = messages.Gather(
            new RankStart(
                Loaded,
                Python.Carried,
                Libraries,
                _libraryChange,
                RankGpu.Of(_host.Gpu),
                _state.Definition.ChoosesGpuByRank
            )
        );
        var checkpoint = ranks.Select(rank => rank.Loaded).FirstOrDefault(one => one is not null);
        var hasTrained = HasTrained;
        var seat = new ShardSeat(Config.DataShards, run.Communicator.Size > 1 ? run.Communicator : null);
        var gpus = RankGpu.ListForShards([.. ranks.Select(rank => rank.Gpu)], Config.DataShards);
        var isKnown = ranks.Any(rank => rank.ChoosesGpuByRank);

        _state.EndChildren();
        _ = messages.Gather(""); // each rank's child has now undone its setup
        var shards = CreateShards(seat, gpus, isKnown, run.Halt?.Abort ?? CancellationToken.None);
        using var before = _state;
        UseState(shards);
        _hasShards = true;
        try
        {
            if (checkpoint is not null)
            {
                // Only all shards together can check its proof.
                Load(run.Checkpoints, checkpoint.Path, run.TrialHash, checkpoint.AcceptsInexact, checkpoint.IsUnproven);
            }
            else if (hasTrained)
            {
                shards.Load(before.Tensors.FetchFiles().Share(), before.Step, before.History.Current);
                Array.ForEach(ranks, rank => Python.Note(rank.Carried));
                IsInexact |= HasUnsavedState;
            }

            _libraryChange = ranks.Select(rank => rank.LibraryChange).FirstOrDefault(change => change is not null)
                ?? LibraryVersions.DescribeMixture(ranks.Select(rank => rank.Libraries));
            shards.Tensors.Assemble();
        }
        finally
        {
            _hasShards = false;
            shards.IsInitial = false;
        }
    }

    /// <summary>Lets code that chooses its GPU by its rank see all GPUs. Otherwise it needs a redirection, which slows every call of PyTorch.</summary>
    /// <param name="gpus">Null unless each shard has its own GPU, and may see the others.</param>
    /// <param name="isKnown">True if a rank already knows that the code chooses so.</param>
    private PythonState CreateShards(ShardSeat seat, List<Guid>? gpus, bool isKnown, CancellationToken cancel)
    {
        if (gpus is null || !isKnown)
        {
            // Shard 0 alone can't show whether cuda:0 is a fixed number or its rank.
            var shards = new PythonState(Config, _host, seat, cancel);
            if (gpus is null || !shards.Definition.ChoosesGpuByRank)
            {
                return shards;
            }

            shards.Dispose();
        }

        return new PythonState(Config, _host with { ShardGpus = gpus }, seat, cancel);
    }

    /// <summary>Compares this step's libraries with those that have trained the state that it has just got. After the last step, they don't matter.</summary>
    private void NoteLibraries(IReadOnlyDictionary<string, string> trainedWith) =>
        _libraryChange =
            Step < Config.Steps && LibraryVersions.ListChanges(trainedWith, Libraries) is [_, ..] changes
                ? $"continues with other libraries after step {Step}: {string.Join("; ", changes)}"
                : null;

    /// <inheritdoc cref="PythonState.Store"/>
    private void Store(StateFiles files, int step, TrainingHistory history)
    {
        ReplaceResults(null);
        _state.Store(files.Share(), step, history);
    }

    private Exception CreateRefusal(CheckpointManifest manifest, PythonStepOutline outline, string change, bool fits)
    {
        var versions = LibraryVersions.ListChanges(outline.Versions, Libraries);
        var suspect = manifest.IsOfOtherBuild ? "divco, or a file that the loop reads," : "a file that the loop reads";
        var guess = manifest.KeptFrom is { } old ? $"compared with {old}" : $"{suspect} may have changed";
        var cause = new ChangedTrainingException($"{change} ({string.Join("; ", versions.DefaultIfEmpty(guess))})");
        if (fits && manifest is { IsOfOtherBuild: true, KeptFrom: null })
        {
            return BuildCheck.CreateRefusal(manifest, cause.Message, cause);
        }

        var message = DescribeChange(manifest, cause.Message, fits, start: "load_state_dict");
        var mayFitElsewhere = versions.Count > 0 && manifest.KeptFrom is null;
        return mayFitElsewhere ? ChildException.Missing(message, cause) : new TrainingConfigException(message, cause);
    }

    private string DescribeShards()
    {
        var rows = CountText.Format(Config.ShardRows, "example");
        var call = $"each call of {_state.Definition.Body}";
        if (_state.Definition.Rows?.Loader is { } loader)
        {
            var size = CountText.Format(loader.BatchSize, "example");
            var source = loader.IsDistributed ? "its rank's batches, as under torchrun" : "the next batch";
            var shared = _state.IsSharded ? $"; a step takes {Config.DataShards}, and each shard gets {source}" : "";
            return $"{call} sees one batch of the DataLoader, with {size}{shared}";
        }

        if (HasSampler)
        {
            return $"{call} sees one batch of batch_sampler, and a step takes {Config.DataShards} of them (shards.data); "
                + "batch_size chooses no examples";
        }

        return _state.IsSharded
            ? $"{call} sees {rows}: a batch has {Config.DataShards} shards, whose gradients are averaged as in DDP"
            : $"{call} sees the whole batch of {rows}";
    }

    private sealed record RankStart(
        LoadedCheckpoint? Loaded,
        CarriedState? Carried,
        IReadOnlyDictionary<string, string> Libraries,
        string? LibraryChange,
        RankGpu Gpu,
        bool ChoosesGpuByRank
    );

    private sealed class Content(int step, StateFiles files, PythonStepOutline outline) : ICheckpointContent
    {
        public int Step => step;

        /// <summary>The result of <see cref="SharedCopies.BeginWrite"/>, if any.</summary>
        public IDisposable? Write { get; init; }

        public IReadOnlyDictionary<string, ReadOnlyMemory<byte>> Files { get; } =
            new Dictionary<string, ReadOnlyMemory<byte>> { [CheckpointReader.StepFile] = outline.Encode() };

        public void WriteWeights(Stream destination) => files.Weights.Write(destination);

        public void WriteOptimizer(Stream destination) => files.Optimizer.Write(destination);

        public void Dispose()
        {
            files.Dispose();
            Write?.Dispose();
        }
    }
}
