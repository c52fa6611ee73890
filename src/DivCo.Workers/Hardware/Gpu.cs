using DivCo.Children;

namespace DivCo.Workers;

/// <summary>A GPU as this process sees it.</summary>
/// <param name="Number">The user's number of the GPU, which PyTorch uses too. It depends on CUDA_VISIBLE_DEVICES and CUDA_DEVICE_ORDER.</param>
/// <param name="Id">UUID: the same in every process and after every restart.</param>
/// <param name="Multiprocessors">Number of streaming multiprocessors, which can differ between GPUs of one model.</param>
/// <param name="Driver">Newest CUDA version that the driver supports.</param>
public sealed record Gpu(
    int Number,
    Guid Id,
    string Model,
    long MemoryBytes,
    Version ComputeCapability,
    int Multiprocessors,
    string Driver
)
{
    /// <summary>The GPU's position among those that this process sees, which libtorch uses.</summary>
    public int Index { get; init; } = Number;

    /// <summary>Describes everything about the GPU that affects its results. GPUs with the same description compute the same bits.</summary>
    public string Hardware =>
        $"{Model} sm_{ComputeCapability.Major}{ComputeCapability.Minor} {Multiprocessors} multiprocessors";

    /// <summary>False for GPUs before Ampere, which only emulate bfloat16.</summary>
    public bool HasBf16 => ComputeCapability.Major >= 8;

    /// <summary>The children of this process that compute on this GPU. Their memory doesn't count as that of other programs.</summary>
    public GpuChildren Children => GpuChildren.For(Id);

    /// <summary>Returns the memory that other programs hold. 0 if the driver doesn't say, or if it's so little that it may be CUDA's own.</summary>
    /// <param name="opened">Null if this process hasn't opened the GPU.</param>
    public long ReadTakenBytes(LibtorchDevice? opened = null) => Children.FindTakenBytes(() => ReadOthers(opened));

    /// <summary>Returns why other programs leave too little of the GPU for any trial. Null if they leave enough.</summary>
    public string? ExplainFull(long takenBytes) =>
        MemoryBytes - takenBytes < Math.Min(1L << 30, MemoryBytes / 8)
            ? $"other programs hold {takenBytes >> 20} of its {MemoryBytes >> 20} MiB"
            : null;

    public override string ToString() => $"cuda:{Number} ({Model})";

    private long ReadOthers(LibtorchDevice? opened)
    {
        // A trial may allocate or free memory between the reads.
        var before = opened?.Compute.ReservedBytes ?? 0;
        var used = Nvml.ReadUsedBytes(Id) ?? 0;
        var taken = used - Math.Max(before, opened?.Compute.ReservedBytes ?? 0);

        // The child of a run's check must not drive its own trial away.
        return taken > Math.Min(2L << 30, MemoryBytes / 4) && !ForkServer.KeepsChildOn(Id) ? taken : 0;
    }
}
