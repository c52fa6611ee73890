using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>
/// The main memory that a trial of a Python loop needs in one server, from what a child has measured. It leaves out the server itself, and all that
/// the user's code allocates later. So a trial that exceeds a limit here wouldn't fit.
/// </summary>
public sealed record StepMemory
{
    /// <summary>The largest size that a child may report. Sums over all workers can't overflow.</summary>
    internal const long MaxBytes = 1L << 48;

    public required bool IsOnGpu { get; init; }

    /// <summary>All weights and buffers. Of those that FSDP splits, only one shard's parts.</summary>
    public required long ModuleBytes { get; init; }

    /// <summary>The trained weights and the optimizers' state.</summary>
    public required long StateBytes { get; init; }

    /// <summary>The sums of gradients that each of several shards keeps during an audit.</summary>
    public required long GradientBytes { get; init; }

    /// <summary>One child with its loaders. On a CPU, that includes its tensors.</summary>
    public required long ChildBytes { get; init; }

    /// <summary>The imported libraries, the bundle and the copy of frozen weights, which all workers share.</summary>
    public required long SharedBytes { get; init; }

    /// <summary>Number of shards, each of which has a child.</summary>
    public int Shards { get; init; } = 1;

    /// <summary>The trial's workers in all servers. Null if each shard may get its own.</summary>
    public int? AllWorkers { get; init; }

    /// <summary>True if the children should take turns to construct the module.</summary>
    internal bool HasLargeModule => ModuleBytes > 128 << 20;

    /// <summary>True if the host may lack the memory for copies of two steps. It's the same on all ranks.</summary>
    internal bool HasLargeState => IsOnGpu && StateBytes > 512 << 20;

    private long WindowBytes => Math.Min(GradientBytes, ShardWindows.Bytes);

    /// <summary>The memory that doesn't grow with the shards.</summary>
    private long CommonBytes => SharedBytes + StateBytes;

    private long ShardBytes => ChildBytes + GradientBytes + WindowBytes;

    /// <summary>Returns the peak of so many workers.</summary>
    public long CountBytes(int workers) => CommonBytes + (Shards == 1 ? ChildBytes : CountShards(workers) * ShardBytes);

    /// <summary>Returns why so many workers don't fit into a limit, with the fixes. Null if they may fit.</summary>
    public string? FindOutOfMemory(long limit, int workers)
    {
        var needed = CountBytes(workers);
        if (needed <= limit)
        {
            return null;
        }

        var each = Shards == 1 ? ChildBytes : ShardBytes;
        return $"needs at least {CountText.FormatBytes(needed)} of main memory for {CountText.Format(CountShards(workers), "shard")}, "
            + $"but this job or machine has {CountText.FormatBytes(limit)}. "
            + $"Each shard takes {CountText.FormatBytes(each)}, "
            + $"and a copy of the weights and the optimizers' state has {CountText.FormatBytes(StateBytes)}. "
            + $"Give it more (sbatch --mem, docker run --memory), or {SuggestLess(limit)}";
    }

    /// <exception cref="TrainingConfigException">The workers don't fit: see <see cref="FindOutOfMemory"/>.</exception>
    public void ThrowIfAbove(long limit, int workers)
    {
        if (FindOutOfMemory(limit, workers) is { } outOfMemory)
        {
            throw new TrainingConfigException($"trial.module: {outOfMemory}");
        }
    }

    /// <summary>Returns true if a further copy of the state takes at most a quarter of the spare memory. Other trials may want one too.</summary>
    /// <param name="freeBytes">The free memory of the machine or the container.</param>
    /// <param name="limit">The memory of the whole job.</param>
    internal bool HasRoomForCopy(long freeBytes, long limit) =>
        4 * StateBytes <= Math.Min(freeBytes, limit - CountBytes(workers: Shards));

    /// <summary>Returns the fewest shards that so many of the trial's workers have.</summary>
    private int CountShards(int workers) => workers == AllWorkers ? Shards : workers * (Shards / AllWorkers ?? 1);

    private string SuggestLess(long limit)
    {
        var fitting = (limit - CommonBytes) / Math.Max(1, ShardBytes);
        return fitting > 0
            ? $"lower trial.shards.data to at most {fitting} for each machine"
            : "train fewer weights, or keep less data in memory";
    }
}
