using System.Security.Cryptography;
using System.Text;
using DivCo.Children;
using DivCo.Engine.Training;

namespace DivCo.Loops;

/// <summary>The tensors of a loop's current state. They are in its children, and this class keeps what it has read of them until they change.</summary>
/// <param name="sharesCopies">True on a GPU: the child makes no copy of its state, and its files may be those of another worker.</param>
/// <param name="isSharded">True if the trial has several shards.</param>
internal sealed class StateTensors(PythonStep python, SharedCopies copies, bool sharesCopies, bool isSharded)
{
    /// <summary>The current state as files. Null if nobody has needed them since the last step.</summary>
    private StateFiles? _files;

    /// <summary>Null unless <see cref="_files"/> are just what the child would write.</summary>
    private ListedState? _listed;

    /// <summary>Null unless the child has inspected the current state.</summary>
    private InspectedState? _inspected;

    /// <summary>True if rank 0 has the files of all shards.</summary>
    private bool _isAssembled;

    /// <summary>True if <see cref="FetchFiles"/> needs no child.</summary>
    public bool HasFiles => _files is not null;

    /// <summary>True if rehearsals need <see cref="LendShared"/>.</summary>
    public bool IsSharedByShards => Group.Seat is not null && sharesCopies;

    /// <summary>True if a checkpoint needs the hashes of all tensors, to compare the shards or to find a shared copy.</summary>
    private bool NeedsInspection => isSharded || sharesCopies || Group.Seat is not null;

    private ShardGroup Group => python.Group;

    private int Step => Group.Step;

    /// <summary>Names the files of the current state among the shared copies.</summary>
    private string FilesKey => $"{Step} {Inspect().Checksum}";

    /// <summary>Returns a file with room for some tensors. It takes no memory until a child writes to it.</summary>
    public static TensorFile CreateFile(IReadOnlyList<TensorForm> tensors)
    {
        try
        {
            return TensorFile.Create(tensors);
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException or OverflowException)
        {
            throw new ChildException(ChildFault.Refused, $"a checkpoint can't hold the loop: {e.Message}", e);
        }
    }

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

        return !NeedsInspection && IsFinite() ? [] : Inspect().NonFinite;
    }

    /// <summary>Reads the state for a checkpoint. The same request finds its NaNs, and its files undo the rehearsals that follow.</summary>
    /// <remarks>Shards and GPUs begin with an inspection instead, which <see cref="ListNonFinite"/> makes.</remarks>
    public void BeginCheckpoint()
    {
        if (!NeedsInspection)
        {
            EnsureSaved();
        }
    }

    /// <summary>Returns false if <see cref="ListNonFinite"/> would name a tensor. It costs far less.</summary>
    public bool IsFinite()
    {
        using var loan = python.Borrow(CancellationToken.None);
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
        copies.Add(sha256, files);
        return sha256;
    }

    /// <summary>Runs a rehearsal or a measurement, which the child undoes with the state's files. The caller has borrowed the children.</summary>
    /// <remarks>A CPU's child copies the state itself, unless a checkpoint has done that already.</remarks>
    public T LendOwn<T>(Func<T> use)
    {
        if (!sharesCopies && (_listed is null || NeedsInspection))
        {
            return use();
        }

        var files = EnsureSaved().Files;
        return Lend(files, files.Entries, use);
    }

    /// <summary>Like <see cref="LendOwn"/> for the shards of a GPU, which only need a copy of the tensors that they have in common.</summary>
    public T LendShared<T>(Func<T> use)
    {
        if (_files is not null)
        {
            Assemble();
        }

        // If this server has the files of all shards, they serve as the copy, and no second one is needed.
        Inspect();
        var shared = python.Child.Call(new StateRole.ListSharedState());
        using var files = copies.Find<StateFiles>(FilesKey)
            ?? copies.Get($"shared {Inspect().Checksum}", DownloadShared, _ => { }, CancellationToken.None);
        var entries = new StateEntries(
            Select(files.Weights, shared.Weights),
            Select(files.Optimizer, shared.Optimizer)
        );
        return Lend(files, entries, use);

        StateFiles DownloadShared() => Download(shared.Weights, shared.Optimizer);

        static List<TensorEntry> Select(TensorFile file, IReadOnlyList<TensorForm> forms) =>
            [.. file.Entries.IntersectBy(forms.Select(form => form.Name), entry => entry.Name)];
    }

    /// <summary>Gives rank 0 the files of all shards, so that it can save, measure and hand on the state alone.</summary>
    public void Assemble()
    {
        if (Group.Seat is null || _isAssembled)
        {
            return;
        }

        using var loan = python.Borrow(CancellationToken.None);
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

    /// <summary>Compares the weights of the shards, as each checkpoint does.</summary>
    /// <exception cref="ChildException">They have drifted apart.</exception>
    public void CompareShards() => Inspect();

    /// <summary>Returns the files that the child would write now, and its list of them. Copies them from the child, unless that's done.</summary>
    public (StateFiles Files, ListedState Listed) EnsureSaved()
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

        using var loan = python.Borrow(CancellationToken.None);
        var key = sharesCopies ? FilesKey : null;
        var listed = python.Child.Call(new StateRole.ListState());
        if (key is not null && _files is not null && HoldsListed(_files))
        {
            Release(copies.Add(key, _files));
        }
        else
        {
            _files?.Dispose();
            _files = null;
            _files = key is null ? DownloadListed() : copies.Get(key, DownloadListed, Release, CancellationToken.None);
        }

        _listed = listed;
        return (_files, listed);

        StateFiles DownloadListed() => Download(listed.Weights, listed.Optimizer);

        void Release(StateFiles _) => python.Child.Call(new StateRole.ReleaseCopy());
    }

    /// <summary>Gives the children their state once more, so that the next step reads its batch anew, with any collectives that this takes.</summary>
    public void Reload()
    {
        using var loan = python.Borrow(CancellationToken.None);
        Send(FetchFiles());
    }

    /// <summary>Gives the children the state in some files. The caller has borrowed them.</summary>
    public void Send(StateFiles files) =>
        Group.CallEach(new StateRole.Load(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries));

    /// <summary>Takes over the verified files of the current step, after <see cref="Drop"/>.</summary>
    public void Take(StateFiles files) => _files = copies.Add(files.Sha256(Step), files);

    /// <summary>Drops all that describes the state before a change.</summary>
    public void Drop()
    {
        _files?.Dispose();
        _files = null;
        _listed = null;
        _inspected = null;
        _isAssembled = false;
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

    private InspectedState Inspect()
    {
        if (_inspected is null)
        {
            using var loan = python.Borrow(CancellationToken.None);
            var shards = Group.CallAll(_ => new StateRole.InspectState());
            var ofOthers = shards.SelectMany(
                (own, shard) => own.NonFinite.Except(shards[0].NonFinite).Select(name => $"{name} of shard {shard}")
            );
            _inspected = shards[0] with { NonFinite = [.. shards[0].NonFinite, .. ofOthers] };
        }

        return _inspected;
    }

    /// <summary>Copies the tensors that the first child has just listed.</summary>
    private StateFiles Download(IReadOnlyList<TensorForm> weights, IReadOnlyList<TensorForm> optimizer)
    {
        copies.WaitForWrites();
        using var files = StateFiles.Create(() => CreateFile(weights), () => CreateFile(optimizer));
        python.Child.Call(
            new StateRole.WriteState(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries)
        );
        return files.Share();
    }

    /// <summary>Returns true if the child would write these files. After changes to its code, it may save other tensors than it has loaded.</summary>
    private bool HoldsListed(StateFiles files)
    {
        var request = new StateRole.CompareState(files.Weights.File.Handle, files.Optimizer.File.Handle, files.Entries);
        return python.Child.Call(request).IsEqual;
    }
}
