using TorchSharp;

namespace DivCo.Tasks.Torch;

/// <summary>A scope in which the calling thread's kernels run on several threads. The other devices of the process keep their own numbers.</summary>
/// <remarks><c>torch.set_num_threads</c> would also reach each thread that computes for the first time, so this calls OpenMP and MKL directly.</remarks>
internal sealed class CpuThreads : IDisposable
{
    private CpuThreads(int count)
    {
        // libtorch sets a thread's number when it first reads it, which would undo ours.
        _ = torch.get_num_threads();
        Set(count);
    }

    /// <summary>Begins the scope. Null for one thread, which needs none.</summary>
    public static CpuThreads? Use(int count) => count == 1 ? null : new(count);

    public void Dispose() => Set(1);

    private static unsafe void Set(int count)
    {
        ((delegate* unmanaged<int, void>)LibTorch.Symbol("omp_set_num_threads"))(count);
        _ = ((delegate* unmanaged<int, int>)LibTorch.Symbol("MKL_Set_Num_Threads_Local"))(count);
    }
}
