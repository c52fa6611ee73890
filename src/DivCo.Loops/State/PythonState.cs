using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>
/// The trained state of a user's loop: its <see cref="Tensors"/> in the children, its <see cref="History"/>, and what its <see cref="Audits"/> have
/// proved. This class keeps the three at the same step. After a <see cref="ChildException"/>, it must be discarded.
/// </summary>
/// <remarks>If its shards are spread over several ranks, all of those must make the calls that rehearse, inspect or assemble it.</remarks>
internal sealed class PythonState : IDisposable
{
    private readonly List<IDisposable> _owned = [];

    /// <summary>Creates the step in a new child, and rehearses its first step. A <see cref="CheckedStep"/> has done both already.</summary>
    /// <param name="seat">The shards that get a child here. Null for a single child.</param>
    /// <inheritdoc cref="PythonStep.Open(TrainingConfig, ChildHost, CancellationToken)" path="/exception"/>
    public PythonState(TrainingConfig config, ChildHost host, ShardSeat? seat, CancellationToken cancel)
    {
        Copies = host.Copies ?? new();
        try
        {
            using var start = Copies.BeginStart();
            var ready = seat is null ? CheckedStep.Take(config, host) : null;
            Python = Own(ready?.Python ?? PythonStep.Open(config, host, seat, cancel));
            using var onCancel = cancel.Register(Group.Kill);
            config = PythonStepLoader.Complete(config, Definition.Rows);
            Config = config;
            if (ready is null)
            {
                Group.CallEach(new SetupRole.Configure());
            }

            Python.CountSteps(config);
            var isOnGpu = host.Gpu is not null;
            Tensors = new(Python, Copies, sharesCopies: isOnGpu, IsSharded);
            Audits = new(Python, Tensors, config, isAudited: config.Step!.IsExact && host.Recording is null);
            History = new(Python, host.Warned);
            var footprint = new LoopFootprint(Python, config, Copies, isOnGpu);
            var originals = isOnGpu ? footprint.PrepareCopies(_owned.Add, cancel) : 0;
            Probe = ready?.Probe ?? Audits.Rehearse(_ => new ChecksRole.Probe())[0];
            Tensors.Drop();
            Memory = footprint.Measure(Probe.Weights, Probe.Optimizer, originals);
            Inputs = PythonStepInputs.ListOfTrial(Python, config.Step!.IsExact);
            SeededStart = PythonStepInputs.DescribeStart(Python);
        }
        catch
        {
            Dispose();
            cancel.ThrowIfCancellationRequested();
            throw;
        }
    }

    public TrainingConfig Config { get; }

    public PythonStep Python { get; }

    public PythonStepDefinition Definition => Python.Definition;

    public ProbeResult Probe { get; }

    public SharedCopies Copies { get; }

    public StateTensors Tensors { get; }

    public StateAudits Audits { get; }

    public LoopHistory History { get; }

    public StepMemory Memory { get; }

    /// <inheritdoc cref="PythonStepOutline.Inputs"/>
    public IReadOnlyList<Observation> Inputs { get; }

    /// <inheritdoc cref="Replica.SeededStart"/>
    public SeededStart? SeededStart { get; }

    /// <summary>True until the state is trained or replaced, or its children belong to a run.</summary>
    public bool IsInitial { get; set; } = true;

    /// <summary>Number of completed steps.</summary>
    public int Step
    {
        get => Group.Step;
        private set => Group.Step = value;
    }

    /// <summary>True if the trial has several shards, each of which needs its own child to train.</summary>
    public bool IsSharded => Config.DataShards > 1;

    /// <summary>The metrics of the curves that the first call has returned. The main loss comes first.</summary>
    public IEnumerable<string> LossNames => Probe.Curves.Where(PythonStepFields.IsName);

    public StepFingerprint Fingerprint => new(Definition, Config.Step!.IsExact ? Probe.Proof : null);

    /// <summary>True if the schedule has an audit before the next step.</summary>
    public bool IsAuditDue => IsAuditedAt(Step);

    /// <inheritdoc cref="Replica.IsValidated"/>
    public bool IsValidated => History.Current.Validation?.Step == Step;

    /// <summary>True if the next step will probably end with a validation. Only the child knows for sure.</summary>
    public bool ValidatesNext =>
        Step + 1 == (History.Current.Validation is { } last ? last.Step + last.Gap : Probe.FirstValidation);

    private ShardGroup Group => Python.Group;

    /// <summary>Returns true if the schedule has an audit after so many steps.</summary>
    public bool IsAuditedAt(int step) =>
        Audits.IsAudited
        && AuditSchedule.IsAudited(step, Config.Steps, Definition.Rows?.EpochSteps, Probe.FirstValidation);

    /// <summary>Counts the next step, which the children have trained. Its numbers follow with <see cref="AddRecords"/>.</summary>
    public void CountStep()
    {
        Forget();
        Step++;
    }

    /// <summary>Adds the numbers of the latest steps, each for all shards. The caller has borrowed the children.</summary>
    public void AddRecords(IReadOnlyList<ChildRecord> records)
    {
        History.Add(lastStep: Step, records, mainLoss: LossNames.FirstOrDefault());
        if (IsValidated)
        {
            History.ReadPicture();
        }
    }

    /// <summary>Counts the next step if an audit has trained it. Returns false otherwise.</summary>
    public bool TryCommitAhead()
    {
        if (Audits.Ahead is not { } record)
        {
            return false;
        }

        CountStep();
        AddRecords([record]);
        return true;
    }

    /// <summary>Validates the current state in all shards, and undoes what that changes.</summary>
    public LatestValidation ValidateAndUndo(CancellationToken abort)
    {
        using var loan = Python.Borrow(abort);
        var returned = Audits.Rehearse(_ => new ChecksRole.Validate(Step))[0];
        History.ReadPicture();
        return History.NameValidation(Step, returned);
    }

    /// <summary>Returns the files of a checkpoint, which the caller must dispose, and the checkpoint's step.json.</summary>
    /// <param name="proves">False to rehearse nothing, even if the state has no proof yet.</param>
    public (StateFiles Files, PythonStepOutline Outline) Copy(bool proves)
    {
        var proof = Audits.FindProof(proves);
        var (files, listed) = Tensors.EnsureSaved();
        var outline = new PythonStepOutline(
            listed.Frozen,
            listed.Keys,
            Definition.Libraries,
            Definition.Rows?.Fingerprint,
            proof
        )
        {
            IsLast = Audits.IsLast,
            HasFeed = true,
            FirstProof = (proof is null || Audits.IsLast) && Config.Step!.IsExact ? Probe.Proof : null,
            Carried = Python.Carried,
            Inputs = Inputs,
            Attributes = listed.Attributes,
            HasDeclaredState = listed.HasDeclaredState,
            IsLightning = listed.IsLightning,
            Warning = listed.Warning,
        };
        return (files.Share(), outline);
    }

    /// <summary>Replaces the state with verified files, and takes them over.</summary>
    public void Load(StateFiles files, int step, TrainingHistory history)
    {
        TakeFiles(files, step, history);
        using var loan = Python.Borrow(CancellationToken.None);
        Tensors.Send(files);
    }

    /// <summary>Returns the names of the rows that each shard has in a step. A shard that hasn't kept that batch has none.</summary>
    /// <param name="step">Counted from 1.</param>
    public List<string>[] NameRows(int step) => Group.CallAll(_ => new DatasetRole.NameRows(step - 1, Step));

    /// <summary>Like <see cref="Load"/>, but ends the children. The files wait for those of the next run.</summary>
    public void Store(StateFiles files, int step, TrainingHistory history)
    {
        EndChildren();
        TakeFiles(files, step, history);
    }

    /// <summary>Frees the device. The files stay, if there are any.</summary>
    public void EndChildren()
    {
        IsInitial = false;
        Group.Dispose();
    }

    public void Dispose()
    {
        Forget();
        _owned.ForEach(owned => owned.Dispose());
        _owned.Clear();
    }

    private T Own<T>(T owned)
        where T : IDisposable
    {
        _owned.Add(owned);
        return owned;
    }

    private void TakeFiles(StateFiles files, int step, TrainingHistory history)
    {
        Forget();
        History.Current = history;
        Step = step;
        Tensors.Take(files);
    }

    /// <summary>Drops all that describes the state before a change.</summary>
    private void Forget()
    {
        IsInitial = false;

        // A constructor that has failed may not have created these parts.
        Audits?.Forget();
        Tensors?.Drop();
    }
}
