using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;
using DivCo.Tasks.Kernels;
using TorchSharp;

namespace DivCo.Tasks.Torch;

/// <summary>A scope in which the calling thread's kernels run on several threads. The other devices of the process keep their own numbers.</summary>
/// <remarks><c>torch.set_num_threads</c> would also reach each thread that computes for the first time, so this calls OpenMP and MKL directly.</remarks>
internal sealed class CpuThreads : IDisposable
{
    private static readonly nint _parallelFor = LibTorch.Symbol("torch_parallel_for");

    private CpuThreads(int count)
    {
        // libtorch sets a thread's number when it first reads it, which would undo ours.
        _ = torch.get_num_threads();
        Set(count);
    }

    /// <summary>The threads on which libtorch's kernels run now, for our own kernels. A second pool would compete with them for the cores.</summary>
    public static Team Team =>
        torch.get_num_threads() is > 1 and var count ? new(count, work => RunOnAll(count, work)) : Team.One;

    /// <summary>Begins the scope. Null for one thread, which needs none.</summary>
    public static CpuThreads? Use(int count) => count == 1 ? null : new(count);

    public void Dispose() => Set(1);

    private static unsafe void Set(int count)
    {
        ((delegate* unmanaged<int, void>)LibTorch.Symbol("omp_set_num_threads"))(count);
        _ = ((delegate* unmanaged<int, int>)LibTorch.Symbol("MKL_Set_Num_Threads_Local"))(count);
    }

    private static unsafe void RunOnAll(int count, Action<int> work)
    {
        var job = new Job(work);
        using var handle = new GCHandle<Job>(job);
        var run = (delegate* unmanaged<
            long,
            long,
            long,
            delegate* unmanaged<long, long, nint, void>,
            nint,
            int>)_parallelFor;
        LibTorch.Check(run(0, count, 1, &RunPart, GCHandle<Job>.ToIntPtr(handle)), "a parallel loop");
        job.Failure?.Throw();
    }

    [UnmanagedCallersOnly]
    private static void RunPart(long start, long end, nint handle)
    {
        var job = GCHandle<Job>.FromIntPtr(handle).Target;
        try
        {
            for (var thread = (int)start; thread < end; thread++)
            {
                job.Work(thread);
            }
        }
        catch (Exception e)
        {
            // An exception that left this method would end the process.
            job.Failure = ExceptionDispatchInfo.Capture(e);
        }
    }

    private sealed record Job(Action<int> Work)
    {
        public ExceptionDispatchInfo? Failure { get; set; }
    }
}
