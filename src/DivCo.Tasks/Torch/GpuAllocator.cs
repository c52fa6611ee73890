using System.Runtime.InteropServices;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>libtorch's allocator for one GPU, which counts how often it has found no memory. The count includes errors that libtorch has caught.</summary>
/// <remarks>
/// If the workspace of a convolution doesn't fit, libtorch silently takes another of cuDNN's kernels, which may round differently. It keeps this
/// choice in a cache of the thread, and autograd's thread lives as long as the process. So after one OOM, only a new process can be trusted.
/// </remarks>
/// <param name="gpu">The GPU's number in libtorch. libtorch must have used the GPU already.</param>
internal sealed unsafe class GpuAllocator(int gpu)
{
    // The positions of emptyCache and getDeviceStats among the virtual methods of c10::DeviceAllocator.
    private const int EmptyCacheMethod = 7;
    private const int StatisticsMethod = 9;

    // In c10's DeviceStats, num_ooms follows nine arrays of twelve numbers, and num_alloc_retries. The whole structure has about 125 numbers.
    private const int FailuresIndex = (9 * 12) + 1;
    private const int StatisticsCapacity = 512;

    // The sixth array is reserved_bytes. Its first number is the current sum over all pools, and its second the highest sum so far.
    private const int ReservedIndex = 5 * 12;

    private static readonly Lazy<nint> _allocator = new(() =>
        *(nint*)
            NativeLibrary.GetExport(
                NativeLibrary.Load("libtorch_cuda.so", typeof(Tensor).Assembly, null),
                "_ZN3c104cuda20CUDACachingAllocator9allocatorE"
            )
    );

    private readonly Lock _gate = new();

    /// <summary>Number of failures before the last <see cref="Forget"/>.</summary>
    private long _forgotten;

    /// <summary>The first error that has reported an OOM. Null if none was visible.</summary>
    public string? Reported { get; private set; }

    /// <summary>True if the GPU has run short of memory in this process. Reading it neither launches work nor waits for the GPU.</summary>
    public bool HasRunShort
    {
        get
        {
            lock (_gate)
            {
                return Reported is not null || ReadFailures() > _forgotten;
            }
        }
    }

    /// <summary>The memory that libtorch holds on the GPU, in use or for reuse.</summary>
    public long ReservedBytes => ReadStatistic(ReservedIndex);

    /// <summary>The highest value of <see cref="ReservedBytes"/> in this process.</summary>
    public long PeakBytes => ReadStatistic(ReservedIndex + 1);

    private static nint* Methods => *(nint**)_allocator.Value;

    /// <summary>
    /// Frees the memory that libtorch keeps for reuse on all GPUs, like <c>torch.cuda.empty_cache</c>. The thread must have the context of a GPU
    /// that works, because an exception of C++ would end the process.
    /// </summary>
    public static void EmptyCache() =>
        ((delegate* unmanaged<nint, ulong, ulong, void>)Methods[EmptyCacheMethod])(_allocator.Value, 0, 0);

    /// <summary>Records an error that reports an OOM. libtorch doesn't count those of the driver, cuBLAS and cuDNN.</summary>
    public void Report(string outOfMemory)
    {
        lock (_gate)
        {
            Reported ??= outOfMemory;
        }
    }

    /// <summary>Forgets all OOMs so far. Only for tests, which share one process.</summary>
    internal void Forget()
    {
        lock (_gate)
        {
            _forgotten = ReadFailures();
            Reported = null;
        }
    }

    private long ReadFailures() => ReadStatistic(FailuresIndex);

    // C++ returns a structure by filling the memory in a hidden first argument.
    private long ReadStatistic(int index)
    {
        var statistics = stackalloc long[StatisticsCapacity];
        ((delegate* unmanaged<long*, nint, sbyte, void>)Methods[StatisticsMethod])(
            statistics,
            _allocator.Value,
            (sbyte)gpu
        );
        return statistics[index];
    }
}
