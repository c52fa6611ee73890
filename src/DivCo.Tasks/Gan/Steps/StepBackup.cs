using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Copies of the tensors that a step changes before its last update, in the GPU's memory. A GPU that runs short of memory can't finish its step, and
/// a checkpoint can't be in the middle of one. With these copies, the state goes back to the step's beginning.
/// </summary>
internal sealed class StepBackup(ComputeDevice device) : IDisposable
{
    /// <summary>The copies may take this share of the GPU's memory. Larger ones would cause the OOMs that they are meant for.</summary>
    private const double LargestShare = 0.05;

    private readonly Dictionary<Tensor, Tensor> _copies = new(ReferenceEqualityComparer.Instance);
    private long? _largestBytes;

    /// <summary>Copies the current values, without waiting for the GPU. Each call must have all tensors of the calls before.</summary>
    /// <returns>False if the tensors are too large, so that nothing was copied.</returns>
    public bool TrySave(IReadOnlyList<Tensor> tensors)
    {
        _largestBytes ??= (long)(LargestShare * device.Gpu!.MemoryBytes);
        if (tensors.Sum(tensor => tensor.NumberOfElements * tensor.ElementSize) > _largestBytes)
        {
            return false;
        }

        foreach (var tensor in tensors)
        {
            if (!_copies.TryGetValue(tensor, out var copy))
            {
                copy = device.Empty(tensor.Shape, tensor.dtype).DetachFromDisposeScope();
                _copies.Add(tensor, copy);
            }

            copy.copy_(tensor);
        }

        return true;
    }

    /// <summary>Gives the tensors the values that they had at the last <see cref="TrySave"/>.</summary>
    public void Restore()
    {
        foreach (var (tensor, copy) in _copies)
        {
            tensor.copy_(copy);
        }
    }

    public void Dispose()
    {
        foreach (var copy in _copies.Values)
        {
            copy.Dispose();
        }
    }
}
