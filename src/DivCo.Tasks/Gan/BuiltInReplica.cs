using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>The replica of one of DivCo's built-in tasks. Its tensors are in this process, in libtorch.</summary>
public sealed class BuiltInReplica : Replica
{
    private readonly TrainingState _state;

    /// <summary>False until the tensors were drawn, loaded or received. Until then, their values mean nothing.</summary>
    private bool _isFilled;

    private volatile string? _graphFailure;

    /// <summary>
    /// Creates the state at the start of a trial: the initial weights for its seed, and no updates. The weights are drawn when they are first
    /// needed, so never if another state replaces them before.
    /// </summary>
    /// <exception cref="TrainingConfigException">The config can't be trained on this data set.</exception>
    public BuiltInReplica(TrainingConfig config, Dataset dataset, ComputeDevice device)
        : base(config)
    {
        Dataset = dataset;
        Data = dataset.Describe();
        Device = device.WithPrecision(config.Precision);
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        _state = new TrainingState(TaskCatalog.CreateBlank(config, dataset, Device));
    }

    public Dataset Dataset { get; }

    /// <summary>The inputs of the checkpoints' metrics. Set them before the first run.</summary>
    public MeasurementInputs Measurement { get; set; } = new();

    /// <summary>The device with the replica's tensors.</summary>
    public ComputeDevice Device { get; }

    /// <inheritdoc cref="BuiltInSampler.Printed"/>
    public Action<string> Printed { get; init; } = _ => { };

    public override string HardwareClass => Device.HardwareClass;

    /// <summary>The least memory of a worker. It includes the weights of the user's own networks.</summary>
    public TrialMemory Memory =>
        StateDict is null
            ? TrialMemory.Estimate(Config)
            : TrialMemory.Estimate(
                Config,
                [_state.Task.Generating[0].Layout.Parameters, _state.Task.Updates[0].Trained[0].Layout.Parameters]
            );

    public override IReadOnlyList<StateDictEntry>? StateDict => _state.Task.StateDict;

    public override long Updates => _state.Updates;

    public override double? StepsPerEpoch => EpochFields.CountStepsPerPass(Config.Spec, BatchSource.For(Dataset).Count);

    public override string? DataWarning => Dataset.Warning;

    public override string? SpeedWarning =>
        _graphFailure is { } reason ? $"trains without CUDA graphs, which may be slower: {reason}" : null;

    /// <summary>The networks of the trial's evaluation, which all runs share. Null until a run opens them.</summary>
    internal Evaluator? Evaluator { get; set; }

    /// <summary>The skips that are known without waiting. Those of a GPU arrive with <see cref="ReadHistory"/>.</summary>
    internal SkipHistory KnownSkips => _state.KnownSkips;

    internal SkipReporter SkipReporter => field ??= new(this, () => KnownSkips, Examine);

    protected override int UpdatesPerStep => _state.Task.Updates.Count;

    public override string Sha256() => EnsureState().Canonical.Sha256(Updates);

    public override bool ReturnToCompleteStep() => _state.TryUndoStep() && !IsLoaded && _state.ReadHistory().HasUpdates;

    public override long EstimateHostBytes() => Device.Gpu is null ? Memory.CpuBytes() : Memory.StateBytes;

    public override IStepRunner OpenSteps(TrainingRun run)
    {
        TorchRuntime.EnterThread();
        return Device.Gpu is not null && run.Communicator.Size == 1
            ? new SingleGpuSteps(EnsureState(), run.Communicator, run.ActivationMemory, failure =>
                _graphFailure = failure
            )
            : new StepRunner(EnsureState(), run.Communicator, run.ActivationMemory, run.CopiesDirectly);
    }

    public override RunMeasurement OpenMeasurement(
        TrainingRun run,
        CheckpointResults? results,
        PauseExchange exchange,
        CancellationToken abort
    ) => new SampleMeasurement(this, run, results, exchange, abort);

    /// <summary>Returns the state. If it has no weights yet, draws the initial ones first.</summary>
    internal TrainingState EnsureState()
    {
        if (!_isFilled)
        {
            Reset();
        }

        return _state;
    }

    public override TrainingHistory ReadHistory() => _state.ReadHistory();

    public override void FollowStep(TrainingRun run, DueWork due, PauseExchange exchange, CancellationToken abort)
    {
        if (run.IsFirstRank)
        {
            SkipReporter.Report(run, abort);
        }
    }

    /// <summary>Audits the user's own networks, and adds the current state to the <see cref="Replica.Proofs"/>, if these are due.</summary>
    /// <exception cref="TrainingConfigException">The audit has failed.</exception>
    public override void Prove(DueWork due, CancellationToken abort)
    {
        if (due.Measurement && Config.Scheme == StepScheme.WholeBatches && StateDict is not null)
        {
            AuditModules();
        }

        var first = StartFields.GetFirstStep(Config.Spec);
        var from = Step - TrainedProof.Steps;
        var isDue = from == first || (from > first && from % Config.CheckpointEvery == 0);
        if (isDue && !IsInexact)
        {
            var proof = new TrainedProof(from, Step, Convert.ToHexStringLower(ComputeChecksum()));
            Proofs = [.. Proofs.Where(old => old.From == first && from > first), proof];
        }
    }

    public override Divergence? FindDivergence(bool checksState)
    {
        var excess = SkipLimit.FindExcess(ReadHistory().Skips, Step >= Config.Steps ? Config.Steps : null);
        if (excess is null)
        {
            return checksState ? Divergence.FindInState(this) : null;
        }

        // Weights that aren't finite cause skips, so they are the better reason.
        var part = excess.First.Outcome == UpdateOutcome.BadBuffers ? "changes to buffers weren't" : "gradient wasn't";
        return Divergence.FindInState(this)
            ?? new($"{excess.Reason}, because its {part} finite")
            {
                ExamineSkip = (run, deadline) => SkipReporter.Explain(run, excess.First, deadline),
            };
    }

    public override byte[] ComputeChecksum() => Convert.FromHexString(Sha256());

    public override IReadOnlyDictionary<string, double> ListRates() =>
        Config
            .Optimizers.Where(network => network.Value.LearningRate != Config.Optimizer.LearningRate)
            .Select(network => KeyValuePair.Create($"optimizers.{network.Key}.lr", network.Value.LearningRate))
            .Prepend(KeyValuePair.Create("optimizer.lr", Config.Optimizer.LearningRate))
            .ToDictionary();

    public override IReadOnlyList<string> ListNonFinite() => EnsureState().ListNonFinite();

    /// <remarks>If a step reads several rows for one position, their names are joined with a plus sign.</remarks>
    public override IReadOnlyList<string> NameRows(int step, Deadline deadline) =>
        [
            .. from position in Enumerable.Range(0, Config.BatchSize)
            let rows = _state.Task.ListRows(step - 1, position)
            select string.Join(" + ", rows.Select(row => Dataset.NameRow(row.Stream, row.Index))),
        ];

    public override Finding? FindSpoilingStep(IStepRunner steps, int end, Deadline deadline)
    {
        while (Step < end)
        {
            deadline.Check(finiteStep: Step);
            steps.Run(() => false, deadline.Abort);
            if (ListNonFinite() is [var name, ..])
            {
                return new(Step, Update: "", FaultCause.Optimizer) { Fault = new(name, Terms: [], Origin: null) };
            }
        }

        return null;
    }

    public override ICheckpointContent Copy(bool isRecomputed = false)
    {
        TorchRuntime.EnterThread();
        var copy = new StateCopy(EnsureState());
        copy.CopyFrom(EnsureState());
        return copy;
    }

    /// <summary>Calls <paramref name="use"/> with a sampler. That leaves no trace in the training.</summary>
    /// <param name="checkpoint">The weights to use, on any thread. Null for those of the current state, only on the device's own thread.</param>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    /// <remarks>The weights of a checkpoint take up the device's memory only during this call.</remarks>
    internal T UseSampler<T>(WrittenCheckpoint? checkpoint, Func<BuiltInSampler, T> use)
    {
        var task = _state.Task;
        if (checkpoint is null)
        {
            return ComputeResult(() => use(new BuiltInSampler(task, EnsureState().Generating) { Printed = Printed }));
        }

        List<FlatTensors> weights = [];
        try
        {
            weights.AddRange(task.State.Select(tensors => new FlatTensors(tensors.Layout, tensors.Device)));
            var file = new CanonicalFile(weights);
            file.Load(checkpoint.Path, CheckpointReader.WeightsFile, checkpoint.Manifest, averaged: true);
            return use(new BuiltInSampler(task, weights) { Printed = Printed });
        }
        finally
        {
            weights.ForEach(tensors => tensors.Dispose());
        }
    }

    /// <summary>Computes a result of a checkpoint, on any thread.</summary>
    internal T ComputeResult<T>(Func<T> compute)
    {
        TorchRuntime.EnterThread();
        return Device.ComputeExactly(compute);
    }

    public override void ThrowIfUnreliable() => Device.ThrowIfRunShort();

    protected override void ReplaceHistory(TrainingHistory history) => _state.ReplaceHistory(history);

    protected override long CountTensorBytes() => _state.Canonical.Bytes;

    protected override void ResetTensors()
    {
        TorchRuntime.EnterThread();
        _state.Reset(Config.Seed);
        _isFilled = true;
    }

    protected override bool LoadTensors(
        CheckpointFolder checkpoints,
        string path,
        CheckpointManifest manifest,
        TrainingHistory history
    )
    {
        Overwrite(state => state.Load(checkpoints.PathOf(path), manifest));
        _state.SetProgress((long)manifest.Step * UpdatesPerStep, history);
        return true;
    }

    protected override Exception? FindChange(string folder, CheckpointManifest manifest) =>
        manifest.KeptFrom is not null && manifest.DatasetSha256 != Data?.Sha256
            ? new TrainingConfigException(
                DescribeChange(
                    manifest,
                    "the training images have changed",
                    fits: true,
                    start: $"{StartFields.Field}: {manifest.TrialId}@{manifest.Step}"
                )
            )
            : null;

    protected override TakenState TakeTensors(string folder, string origin) =>
        new BuiltInSource(folder, origin, Config, Dataset).CopyTo(_state);

    protected override IEnumerable<ReadOnlyMemory<byte>> EncodeTensors() =>
        EnsureState().Canonical.Weights.Encode().Concat(EnsureState().Canonical.Moments.Encode());

    protected override StateTrailer ReceiveTensors(StateTransfer transfer)
    {
        transfer.CheckLength(CountTensorBytes());
        StateTrailer trailer = null!;
        Overwrite(state =>
        {
            state.Read(transfer.Source, transfer.Updates, transfer.Sha256);
            trailer = transfer.ReadTrailer(CountTensorBytes());
        });
        _state.SetProgress(transfer.Updates, trailer.History);
        return trailer;
    }

    protected override void FreeDevice()
    {
        Evaluator?.Dispose();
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

    private void AuditModules()
    {
        using var threads = CpuThreads.Use(Config.Threads);
        var audit = new StepAudit((Alternating.AlternatingTask)_state.Task);
        Device.ComputeExactly(() => audit.Run(audit.FindFullStep(Step)));
        _state.Task.Begin(Step);
    }

    private Finding Examine(SkippedUpdate skip, Deadline deadline) =>
        BuiltInExperiments.Examine(EnsureState(), skip, deadline);
}
