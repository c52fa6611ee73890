using System.Security.Cryptography;
using System.Text;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>
/// The trained state of a user's step. Its tensors are in a child, and its number of steps and its history are here. After a
/// <see cref="ChildException"/>, it must be discarded.
/// </summary>
/// <remarks>If its shards are spread over several ranks, all of those must make the calls that rehearse, inspect or assemble it.</remarks>
internal sealed class PythonState : IDisposable
{
    private readonly List<IDisposable> _owned = [];

    /// <summary>False for an inexact step, and for a replay: an audit would raise the step's error before it is recorded.</summary>
    private readonly bool _isAudited;

    /// <summary>True on a GPU: the child makes no copy of its state, and its files may be those of another worker.</summary>
    private readonly bool _sharesCopies;
    private readonly Action<string> _warn;
    private TrainingHistory _history = TrainingHistory.Empty;

    /// <summary>The current state as files. Null if nobody has needed them since the last step.</summary>
    private StateFiles? _files;

    /// <summary>Null unless <see cref="_files"/> are just what the child would write.</summary>
    private ListedState? _listed;

    /// <summary>Null unless the child has inspected the current state.</summary>
    private InspectedState? _inspected;

    /// <summary>Null unless the current state has passed an audit.</summary>
    private StateProof? _proof;

    /// <summary>True if a stop doesn't wait for the proof of the current state.</summary>
    private bool _skipsProof;

    /// <summary>The numbers of the next step, if an audit has trained it already. The child is then ahead, and only the files have the current state.</summary>
    private ChildRecord? _ahead;

    /// <summary>True if rank 0 has the files of all shards.</summary>
    private bool _isAssembled;

    private bool _hasWarnedOfLoss;

    /// <summary>That of the latest validation, until <see cref="TakePicture"/>. Only rank 0 has one.</summary>
    private byte[]? _picture;

    /// <summary>Creates the step in a new child, and rehearses its first step. A <see cref="CheckedStep"/> has done both already.</summary>
    /// <param name="seat">The shards that get a child here. Null for a single child.</param>
    /// <inheritdoc cref="PythonStep.Open(TrainingConfig, ChildHost, CancellationToken)" path="/exception"/>
    public PythonState(TrainingConfig config, ChildHost host, ShardSeat? seat, CancellationToken cancel)
    {
        _isAudited = config.Step!.IsExact && host.Recording is null;
        _sharesCopies = host.Gpu is not null;
        _warn = host.Warned;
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

            Python.CountSteps();
            var originals = _sharesCopies ? PrepareCopies(cancel) : 0;
            Probe = ready?.Probe ?? Rehearse(_ => new ChecksRole.Probe())[0];
            DropFiles();
            Memory = MeasureMemory(Probe.Weights, Probe.Optimizer, originals);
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

    public StepMemory Memory { get; }

    /// <inheritdoc cref="PythonStepOutline.Inputs"/>
    public IReadOnlyList<Observation> Inputs { get; }

    /// <inheritdoc cref="Replica.SeededStart"/>
    public SeededStart? SeededStart { get; }

    /// <summary>True until the state is trained or replaced, or its children belong to a run.</summary>
    public bool IsInitial { get; set; } = true;

    /// <summary>True if an audit has shown that the state depends on more than checkpoints hold.</summary>
    public bool HasFailedAudit { get; private set; }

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

    /// <summary>True if <see cref="FetchFiles"/> needs no child.</summary>
    public bool HasFiles => _files is not null;

    public StepFingerprint Fingerprint => new(Definition, Config.Step!.IsExact ? Probe.Proof : null);

    /// <summary>The latest norms and rates that are known without waiting for the child, by metric name.</summary>
    public IReadOnlyDictionary<string, double> KnownGauges => _history.Gauges;

    /// <summary>True if the schedule has an audit before the next step.</summary>
    public bool IsAuditDue => IsAuditedAt(Step);

    /// <inheritdoc cref="Replica.IsValidated"/>
    public bool IsValidated => _history.Validation?.Step == Step;

    /// <summary>True if the next step will probably end with a validation. Only the child knows for sure.</summary>
    public bool ValidatesNext =>
        Step + 1 == (_history.Validation is { } last ? last.Step + last.Gap : Probe.FirstValidation);

    private ShardGroup Group => Python.Group;

    /// <summary>Names the files of the current state among the <see cref="Copies"/>.</summary>
    private string FilesKey => $"{Step} {Inspect().Checksum}";

    private bool IsLast => Step >= Config.Steps;

    /// <summary>Returns true if the schedule has an audit after so many steps.</summary>
    public bool IsAuditedAt(int step) =>
        _isAudited && AuditSchedule.IsAudited(step, Config.Steps, Definition.Rows?.EpochSteps, Probe.FirstValidation);

    /// <summary>Returns the numbers of all steps so far.</summary>
    public TrainingHistory ReadHistory() => _history;

    public void ReplaceHistory(TrainingHistory history) => _history = history;

    /// <summary>Returns the current state as files, which are valid until it changes. The first call after a step copies all of it from the child.</summary>
    /// <remarks>Other threads may call it once this thread has.</remarks>
    public StateFiles FetchFiles() => _files ?? EnsureSaved().Files;

    /// <summary>Returns those of a loaded checkpoint's frozen tensors that have replaced other values from the step's code.</summary>
    public List<string> ListOverwritten(PythonStepOutline loaded)
    {
        Assemble();
        return Group.Broadcast(() =>
        {
            var listed = EnsureSaved().Listed;
            return listed
                .Weights.Select(tensor => tensor.Name)
                .Intersect(loaded.Frozen.Keys)
                .Except(listed.Frozen.Keys)
                .ToList();
        })!;
    }

    /// <inheritdoc cref="Replica.ListNonFinite"/>
    public IReadOnlyList<string> ListNonFinite()
    {
        if ((_inspected?.NonFinite ?? _listed?.NonFinite) is { } known)
        {
            return known;
        }

        // An inspection hashes all tensors. Only shards and GPUs need that for their checkpoint anyway.
        return !IsSharded && !_sharesCopies && IsFinite() ? [] : Inspect().NonFinite;
    }

    /// <summary>Returns false if <see cref="ListNonFinite"/> would name a tensor. It costs far less.</summary>
    public bool IsFinite()
    {
        using var loan = Python.Borrow(CancellationToken.None);
        return Group.CallAll(_ => new StateRole.CheckFinite()).All(shard => shard.IsFinite);
    }

    /// <inheritdoc cref="Replica.ComputeChecksum"/>
    /// <remarks>The hash gives the child's text a fixed length.</remarks>
    public byte[] ComputeChecksum() => SHA256.HashData(Encoding.UTF8.GetBytes(Inspect().Checksum));

    /// <inheritdoc cref="Replica.Sha256"/>
    /// <remarks>Workers that load or receive this state find its files by the hash.</remarks>
    public string Sha256()
    {
        var files = FetchFiles();
        var sha256 = files.Sha256(Step);
        Copies.Add(sha256, files);
        return sha256;
    }

    /// <summary>Runs a rehearsal or a measurement, which a GPU's child undoes with the state's files. Call it on the device's thread.</summary>
    public T LendFiles<T>(Func<T> use, CancellationToken abort)
    {
        using var loan = Python.Borrow(abort);
        if (_ahead is not null)
        {
            _ahead = null;
            SendFiles(_files!);
        }

        if (!_sharesCopies)
        {
            return use();
        }

        var files = EnsureSaved().Files;
        return Lend(files, files.Entries, use);
    }

    /// <summary>Gives rank 0 the files of all shards, so that it can save, measure and hand on the state alone.</summary>
    public void Assemble()
    {
        if (Group.Seat is null || _isAssembled)
        {
            return;
        }

        using var loan = Python.Borrow(CancellationToken.None);
        Inspect();
        Group.CallAll(new StateRole.GatherShards());
        _isAssembled = true;
        if (Group.Leads)
        {
            EnsureSaved();
        }

        // A rank that left earlier might cut off its last messages to rank 0.
        Group.Gather("assembled");
    }

    /// <summary>Does what rank 0 couldn't do alone for a checkpoint of several shards.</summary>
    public void PrepareCheckpoint()
    {
        Assemble();
        if (Group.Seat is not null && _isAudited && !_skipsProof)
        {
            _proof ??= Prove(IsLast);
        }
    }

    /// <summary>Gives the checkpoint of a stop its proof, unless that would take a whole validation.</summary>
    public void ProveStop()
    {
        _skipsProof = ValidatesNext;
        if (_isAudited && !_skipsProof)
        {
            _proof ??= Prove(IsLast);
        }
    }

    /// <summary>Compares the weights of the shards, as each checkpoint does.</summary>
    /// <exception cref="ChildException">They have drifted apart.</exception>
    public void CompareShards() => Inspect();

    /// <summary>Counts the next step, which the children have trained. Its numbers follow with <see cref="AddRecords"/>.</summary>
    public void CountStep()
    {
        Forget();
        Step++;
    }

    /// <summary>Adds the numbers of the latest steps, each for all shards. The caller has borrowed the children.</summary>
    public void AddRecords(IReadOnlyList<ChildRecord> records)
    {
        foreach (var (at, record) in records.Index())
        {
            _history = AddRecord(_history, step: Step - records.Count + 1 + at, record);
        }

        if (IsValidated)
        {
            ReadPicture();
        }
    }

    /// <summary>Counts the next step if an audit has trained it. Returns false otherwise.</summary>
    public bool TryCommitAhead()
    {
        if (_ahead is not { } record)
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
        var returned = Rehearse(_ => new ChecksRole.Validate(Step))[0];
        ReadPicture();
        return LoopMetrics.NameValidation(Step, returned, _history, _warn);
    }

    /// <summary>Returns the picture of the latest validation as PNG, only once. Null if there is none.</summary>
    public byte[]? TakePicture() => Interlocked.Exchange(ref _picture, null);

    /// <summary>Checks that a new child would compute the same bits from this state. Call it between two steps.</summary>
    /// <param name="mayTrain">See <see cref="ChecksRole.Audit.MayTrain"/>. If the child does, <see cref="TryCommitAhead"/> counts that step.</param>
    /// <param name="stops">Returns true if the run stops, so that the children skip their second rehearsal. Null to finish the audit anyway.</param>
    /// <exception cref="ChildException">It wouldn't. The message names the cause, and the state is the same as before.</exception>
    public void Audit(bool mayTrain, CancellationToken abort, Func<bool>? stops = null)
    {
        if (!_isAudited || _proof is not null)
        {
            return;
        }

        using var loan = Python.Borrow(abort);
        if (IsLast)
        {
            // There is no next step. The last one has had an audit instead.
            _proof = Prove(isLast: true);
            return;
        }

        using var span = new StepSpan(Step, Step + 1, Config.DataShards)
        {
            WantsEnd = stops ?? (() => false),
            Reached = _ => { },
        };
        var results = Rehearse(_ => new ChecksRole.Audit(Step, mayTrain, span.Handle), span);
        Python.Note(results.Select(result => result.Carried).MaxBy(carried => carried?.Names.Count));

        if (Array.FindIndex(results, result => result.Failure is not null) is >= 0 and var failed)
        {
            HasFailedAudit = true;
            Assemble();
            var reason = KnownSecrets.Read().Blank(results[failed].Failure!);
            var refusal = new ChildException(ChildFault.Refused, ChildException.Shorten(reason))
            {
                IsFailedAudit = true,
            };
            throw IsSharded ? refusal.InShard(failed) : refusal;
        }

        _proof = StateProof.Combine([
            .. results.Select(result =>
                result.Proof ?? throw Python.Child.Reject("its audit has neither a proof nor a failure")
            ),
        ]);
        var records = results.Select(result => result.Record).OfType<ChildRecord>().ToList();
        if (records.Count == 0)
        {
            return;
        }

        if (!mayTrain || records.Count < results.Length)
        {
            throw Python.Child.Reject("its audit has trained a step that wasn't due in all shards");
        }

        _ahead = ChildRecord.Join(records);
    }

    /// <summary>Returns the checksums of a rehearsal of the next step. After the last step, it returns that step's, and calls no step.</summary>
    /// <param name="isLast">See <see cref="PythonStepOutline.IsLast"/>. The checkpoint may come from a trial with another number of steps.</param>
    public StateProof Prove(bool isLast)
    {
        if (!isLast)
        {
            return StateProof.Combine(Rehearse(_ => new ChecksRole.Prove(Step)));
        }

        using var loan = Python.Borrow(CancellationToken.None);
        return StateProof.Combine(Group.CallAll(_ => new ChecksRole.ProveTrained()));
    }

    /// <summary>Returns the files of a checkpoint, which the caller must dispose, and the checkpoint's step.json.</summary>
    /// <param name="proves">False to rehearse nothing, even if the state has no proof yet.</param>
    public (StateFiles Files, PythonStepOutline Outline) Copy(bool proves)
    {
        var canProve = Config.Step!.IsExact && !HasFailedAudit && !IsSharded && !_skipsProof;
        var proof = proves && canProve ? _proof ?? Prove(IsLast) : _proof;
        var (files, listed) = EnsureSaved();
        var outline = new PythonStepOutline(
            listed.Frozen,
            listed.Keys,
            Definition.Libraries,
            Definition.Rows?.Fingerprint,
            proof
        )
        {
            IsLast = IsLast,
            HasFeed = true,
            FirstProof = (proof is null || IsLast) && Config.Step!.IsExact ? Probe.Proof : null,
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
        SendFiles(files);
    }

    /// <summary>Gives the children their state once more, so that the next step reads its batch anew, with any collectives that this takes.</summary>
    public void Reload()
    {
        using var loan = Python.Borrow(CancellationToken.None);
        SendFiles(FetchFiles());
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

    /// <summary>Returns a file with room for some tensors. It takes no memory until a child writes to it.</summary>
    private static TensorFile CreateFile(IReadOnlyList<TensorForm> tensors)
    {
        try
        {
            return TensorFile.Create(tensors);
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException or OverflowException)
        {
            throw new ChildException(ChildFault.Refused, $"a checkpoint can't hold the module: {e.Message}", e);
        }
    }

    private T Own<T>(T owned)
        where T : IDisposable
    {
        _owned.Add(owned);
        return owned;
    }

    /// <summary>Returns the answer of each shard.</summary>
    private T[] Rehearse<T>(Func<int, ChildRequest<T>> requestOf, StepSpan? span = null)
        where T : class
    {
        if (Group.Seat is null || !_sharesCopies)
        {
            return LendFiles(() => Group.CallAll(requestOf, span: span), CancellationToken.None);
        }

        using var loan = Python.Borrow(CancellationToken.None);
        if (_files is not null)
        {
            Assemble();
        }

        // If this server has the files of all shards, they serve as the copy, and no second one is needed.
        Inspect();
        var shared = Python.Child.Call(new StateRole.ListSharedState());
        using var files = Copies.Find<StateFiles>(FilesKey)
            ?? Copies.Get($"shared {Inspect().Checksum}", DownloadShared, _ => { }, CancellationToken.None);
        var entries = new StateEntries(
            Select(files.Weights, shared.Weights),
            Select(files.Optimizer, shared.Optimizer)
        );
        return Lend(files, entries, () => Group.CallAll(requestOf, span: span));

        StateFiles DownloadShared() => Download(shared.Weights, shared.Optimizer);

        static List<TensorEntry> Select(TensorFile file, IReadOnlyList<TensorForm> forms) =>
            [.. file.Entries.IntersectBy(forms.Select(form => form.Name), entry => entry.Name)];
    }

    private T Lend<T>(StateFiles files, StateEntries entries, Func<T> use)
    {
        Group.CallEach(new StateRole.LendCopy(files.Weights.File.Handle, files.Optimizer.File.Handle, entries));
        try
        {
            return use();
        }
        finally
        {
            foreach (var child in Group.Children.Where(child => !child.HasFailed && !Group.HasEnded))
            {
                child.Call(new StateRole.ReleaseCopy());
            }
        }
    }

    /// <summary>Checks that the first copies fit, and lends the child its <see cref="ListedOriginals"/>. Returns their size.</summary>
    private long PrepareCopies(CancellationToken cancel)
    {
        var originals = Group.Children.Select(child => child.Call(new ChecksRole.ListOriginals())).ToList();
        using var empty = CreateFile(originals[0].Tensors);
        var initial = Python.Child.Call(new StateRole.ListState());
        Python.Child.Call(new StateRole.ReleaseCopy());
        var memory = MeasureMemory(initial.Weights, initial.Optimizer, empty.Bytes);
        memory.ThrowIfAbove(HostMemory.JobBytes, workers: 1);
        if (!memory.HasLargeModule)
        {
            Copies.NoteSmallModule();
        }

        foreach (var (child, listed) in Group.Children.Zip(originals))
        {
            LendOriginals(child, listed, cancel);
        }

        return empty.Bytes;
    }

    private void LendOriginals(PythonChild child, ListedOriginals listed, CancellationToken cancel)
    {
        Own(Copies.Get(listed.Checksum, Fill, file => Send(file, isEmpty: false), cancel));

        TensorFile Fill()
        {
            using var empty = CreateFile(listed.Tensors);
            Send(empty, isEmpty: true);
            return empty.Share();
        }

        void Send(TensorFile file, bool isEmpty) =>
            child.Call(new ChecksRole.LendOriginals(file.File.Handle, file.Entries, isEmpty));
    }

    /// <exception cref="ChildException">A checkpoint can't hold these tensors.</exception>
    private StepMemory MeasureMemory(
        IReadOnlyList<TensorForm> weights,
        IReadOnlyList<TensorForm> optimizer,
        long originals
    )
    {
        using var empty = StateFiles.Create(() => CreateFile(weights), () => CreateFile(optimizer));
        var child = Python.Child.Call(new ChecksRole.MeasureMemory());
        long[] sizes = [child.Module, child.Gradients, empty.Bytes, originals, child.Own, child.Inherited];
        if (sizes.Any(size => size is < 0 or > StepMemory.MaxBytes))
        {
            throw Python.Child.Reject($"its sizes are {string.Join(", ", sizes)} bytes");
        }

        return new()
        {
            IsOnGpu = _sharesCopies,
            ModuleBytes = child.Module,
            StateBytes = empty.Bytes,
            Shards = Config.DataShards,
            GradientBytes = child.Gradients,
            ChildBytes = child.Own,
            SharedBytes = child.Inherited + originals + new FileInfo(Config.Step!.File).Length,
        };
    }

    private InspectedState Inspect()
    {
        if (_inspected is null)
        {
            using var loan = Python.Borrow(CancellationToken.None);
            var shards = Group.CallAll(_ => new StateRole.InspectState());
            var ofOthers = shards.SelectMany(
                (own, shard) => own.NonFinite.Except(shards[0].NonFinite).Select(name => $"{name} of shard {shard}")
            );
            _inspected = shards[0] with { NonFinite = [.. shards[0].NonFinite, .. ofOthers] };
        }

        return _inspected;
    }

    /// <summary>Returns the files that the child would write now, and its list of them. Copies them from the child, unless that's done.</summary>
    private (StateFiles Files, ListedState Listed) EnsureSaved()
    {
        if (_listed is null && Group.HasEnded)
        {
            throw new InvalidOperationException("No shard has taken up this state yet.");
        }

        Assemble();
        if (_listed is not null)
        {
            return (_files!, _listed);
        }

        using var loan = Python.Borrow(CancellationToken.None);
        var key = _sharesCopies ? FilesKey : null;
        var listed = Python.Child.Call(new StateRole.ListState());
        if (key is not null && _files is not null && HoldsListed(_files))
        {
            Release(Copies.Add(key, _files));
        }
        else
        {
            _files?.Dispose();
            _files = null;
            _files = key is null ? DownloadListed() : Copies.Get(key, DownloadListed, Release, CancellationToken.None);
        }

        _listed = listed;
        return (_files, listed);

        StateFiles DownloadListed() => Download(listed.Weights, listed.Optimizer);

        void Release(StateFiles _) => Python.Child.Call(new StateRole.ReleaseCopy());
    }

    /// <summary>Copies the tensors that the first child has just listed.</summary>
    private StateFiles Download(IReadOnlyList<TensorForm> weights, IReadOnlyList<TensorForm> optimizer)
    {
        Copies.WaitForWrites();
        using var files = StateFiles.Create(() => CreateFile(weights), () => CreateFile(optimizer));
        Python.Child.Call(
            new StateRole.WriteState(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries)
        );
        return files.Share();
    }

    /// <summary>Returns true if the child would write these files. After changes to its code, it may save other tensors than it has loaded.</summary>
    private bool HoldsListed(StateFiles files)
    {
        var request = new StateRole.CompareState(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries);
        return Python.Child.Call(request).IsEqual;
    }

    private TrainingHistory AddRecord(TrainingHistory history, int step, ChildRecord record)
    {
        var curves = LoopMetrics.SelectCurves(record.Curves, history.Losses.Keys.ToHashSet(), _warn);
        var numbers = LoopMetrics.CreateRecord(step, Definition, record with { Curves = curves });
        history = history.Add([numbers], mainLoss: LossNames.FirstOrDefault());
        if (!_hasWarnedOfLoss && LoopMetrics.DescribeNonFinite(step, curves) is { } warning)
        {
            _hasWarnedOfLoss = true;
            _warn(warning);
        }

        if (record.Validation is null)
        {
            return history;
        }

        return history with
        {
            Validation = LoopMetrics.NameValidation(step, record.Validation, history, _warn),
        };
    }

    private void ReadPicture()
    {
        try
        {
            _picture = Group.Leads
                ? ValidationPictures.EncodePng(Python.Child.Call(new TrainingRole.ReadPictures()))
                : null;
        }
        catch (InvalidDataException e)
        {
            throw Python.Child.Reject(e.Message);
        }
    }

    private void SendFiles(StateFiles files) =>
        Group.CallEach(new StateRole.Load(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries));

    private void TakeFiles(StateFiles files, int step, TrainingHistory history)
    {
        Forget();
        _history = history;
        Step = step;
        _files = Copies.Add(files.Sha256(step), files);
    }

    /// <summary>Drops all that describes the state before a change.</summary>
    private void Forget()
    {
        IsInitial = false;
        _proof = null;
        _skipsProof = false;
        _ahead = null;
        DropFiles();
    }

    private void DropFiles()
    {
        _files?.Dispose();
        _files = null;
        _listed = null;
        _inspected = null;
        _isAssembled = false;
    }
}
