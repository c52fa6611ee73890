using DivCo.Children;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>Measures the memory of a new loop. On a GPU, it also lets the workers of a server share the copies that rehearsals need.</summary>
internal sealed class LoopFootprint(PythonStep python, TrainingConfig config, SharedCopies copies, bool isOnGpu)
{
    /// <summary>Checks that the first copies fit, and lends the child its <see cref="ListedOriginals"/>. Returns their size.</summary>
    /// <param name="own">Gets each copy, which must last as long as the children.</param>
    public long PrepareCopies(Action<IDisposable> own, CancellationToken cancel)
    {
        var originals = python.Group.Children.Select(child => child.Call(new ChecksRole.ListOriginals())).ToList();
        using var empty = StateTensors.CreateFile(originals[0].Tensors);
        var initial = python.Child.Call(new StateRole.ListState());
        python.Child.Call(new StateRole.ReleaseCopy());
        var memory = Measure(initial.Weights, initial.Optimizer, empty.Bytes);
        memory.ThrowIfAbove(HostMemory.JobBytes, workers: 1);
        if (!memory.HasLargeModule)
        {
            copies.NoteSmallModule();
        }

        foreach (var (child, listed) in python.Group.Children.Zip(originals))
        {
            own(LendOriginals(child, listed, cancel));
        }

        return empty.Bytes;
    }

    /// <exception cref="ChildException">A checkpoint can't hold these tensors.</exception>
    public StepMemory Measure(IReadOnlyList<TensorForm> weights, IReadOnlyList<TensorForm> optimizer, long originals)
    {
        using var empty = StateFiles.Create(
            () => StateTensors.CreateFile(weights),
            () => StateTensors.CreateFile(optimizer)
        );
        var child = python.Child.Call(new ChecksRole.MeasureMemory());
        long[] sizes = [child.Module, child.Gradients, empty.Bytes, originals, child.Own, child.Inherited];
        if (sizes.Any(size => size is < 0 or > StepMemory.MaxBytes))
        {
            throw python.Child.Reject($"its sizes are {string.Join(", ", sizes)} bytes");
        }

        return new()
        {
            IsOnGpu = isOnGpu,
            ModuleBytes = child.Module,
            StateBytes = empty.Bytes,
            Shards = config.DataShards,
            GradientBytes = child.Gradients,
            ChildBytes = child.Own,
            SharedBytes = child.Inherited + originals + new FileInfo(config.Step!.File).Length,
        };
    }

    private TensorFile LendOriginals(PythonChild child, ListedOriginals listed, CancellationToken cancel)
    {
        return copies.Get(listed.Checksum, Fill, file => Send(file, isEmpty: false), cancel);

        TensorFile Fill()
        {
            using var empty = StateTensors.CreateFile(listed.Tensors);
            Send(empty, isEmpty: true);
            return empty.Share();
        }

        void Send(TensorFile file, bool isEmpty) =>
            child.Call(new ChecksRole.LendOriginals(file.File.Handle, file.Entries, isEmpty));
    }
}
