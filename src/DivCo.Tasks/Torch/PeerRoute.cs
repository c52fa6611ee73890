using System.Runtime.InteropServices;
using DivCo.Platform;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The direct way from one GPU of this process to another. On some machines, the driver reports success, but delivers wrong bytes from a certain
/// size on. So each size is tested with a pattern before its first use. After one wrong or refused copy, the route is never used again.
/// </summary>
internal sealed class PeerRoute(ComputeDevice from, ComputeDevice to)
{
    /// <summary>The largest size that is tested. Larger tensors are copied in pieces.</summary>
    private const long LargestCopy = 16 << 20;

    /// <summary>Each tested size is this many times the one before.</summary>
    private const int Growth = 4;

    /// <summary>The tests of all routes take turns, so that their patterns need little memory.</summary>
    private static readonly Lock _testing = new();

    private long _testedBytes;
    private volatile string? _warning;

    /// <summary>Names the two GPUs and the failed copy. Null unless a test has failed.</summary>
    public string? Warning => _warning;

    /// <summary>Returns true if the route copies this many bytes correctly. The first call for a size waits for both GPUs.</summary>
    public bool CanCopy(long bytes)
    {
        while (_warning is null && Volatile.Read(ref _testedBytes) < Math.Min(bytes, LargestCopy))
        {
            TestNextSize();
        }

        return _warning is null;
    }

    /// <summary>Starts a copy between two contiguous tensors, in the stream of <see cref="CudaContext.StreamFrom"/>.</summary>
    public void Copy(Tensor source, Tensor target)
    {
        var bytes = target.NumberOfElements * target.ElementSize;
        for (var start = 0L; start < bytes; start += LargestCopy)
        {
            to.Gpu!.Copy(
                from.Gpu!,
                LibTorch.Pointer(source) + (nint)start,
                LibTorch.Pointer(target) + (nint)start,
                Math.Min(LargestCopy, bytes - start)
            );
        }
    }

    private void TestNextSize()
    {
        lock (_testing)
        {
            var bytes = Math.Clamp(_testedBytes * Growth, sizeof(float), LargestCopy);
            if (FindFailure((int)(bytes / sizeof(float))) is { } failure)
            {
                _warning =
                    $"copies from {from} to {to} through the host, which is slower, because a direct copy of {bytes} bytes {failure}";
                return;
            }

            Volatile.Write(ref _testedBytes, bytes);
        }
    }

    /// <summary>Copies a pattern, and returns what has happened to it. Null if it has arrived.</summary>
    private string? FindFailure(int length)
    {
        using var scope = NewDisposeScope();
        float[] pattern = [.. Enumerable.Range(1, length).Select(number => (float)number)];
        var source = from.From<float>(pattern, length);
        var target = to.Zeros([length]);
        from.Gpu!.Call("cuStreamSynchronize", CudaContext.DefaultStream);
        to.Gpu!.Call("cuStreamSynchronize", CudaContext.DefaultStream);

        try
        {
            Copy(source, target);
            to.Gpu.Call("cuStreamSynchronize", to.Gpu.StreamFrom(from.Gpu));
        }
        catch (ExternalException e)
        {
            // If the GPU is lost, the copy through the host reports that.
            return $"failed ({TorchError.Describe(e)})";
        }

        return ComputeDevice.Read<float>(target).AsSpan().SequenceEqual(pattern)
            ? null
            : "arrived with wrong values; the likely cause is the machine's IOMMU, or ACS on a PCIe switch";
    }
}
