using DivCo.Platform;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The decision to end one trial, because its server is running out of disk or memory. Otherwise the kernel or the kubelet would end the
/// server with all its trials, and the same trial would then fill the next one.
/// </summary>
internal sealed record Exhaustion(string TrialId, string Reason)
{
    private const long LeastMemoryReserve = 256L << 20;
    private const long MostDiskReserve = 1L << 30;

    public static bool IsLow(MemoryLevel memory) =>
        memory.FreeBytes < Math.Max(LeastMemoryReserve, memory.TotalBytes / 32);

    public static bool IsLow(DiskLevel disk) => disk.FreeBytes < FindReserve(disk);

    /// <summary>Returns the trial to end. Null if there is room, or if the trials' children don't hold most of the memory.</summary>
    public static Exhaustion? Find(IReadOnlyList<TrialUse> uses, MemoryLevel memory, string server)
    {
        if (!IsLow(memory) || uses.Sum(use => use.Bytes) <= (memory.TotalBytes - memory.FreeBytes) / 2)
        {
            return null;
        }

        var largest = FindLargest(uses);
        return new(
            largest.TrialId,
            $"its Python used {Format(largest.Bytes)} of main memory, and server {server} has {Format(memory.TotalBytes)} for all trials; "
                + $"use less, for example with fewer DataLoader workers, or choose a larger group; {AdviseResume(largest)}"
        );
    }

    /// <summary>Returns the trial to end. Null if there is room, or if deleting the scratch folders wouldn't make any.</summary>
    /// <param name="limit">The bytes that all scratch folders may have. Null if only the disk limits them.</param>
    public static Exhaustion? Find(IReadOnlyList<TrialUse> uses, DiskLevel disk, long? limit, string server)
    {
        var used = uses.Sum(use => use.Bytes);
        var lack = used switch
        {
            _ when used > limit => $"server {server} has {Format(limit.Value)} for all trials (--scratch-gigabytes)",
            _ when IsLow(disk) && used > FindReserve(disk) => $"the disk of server {server} was full",
            _ => null,
        };
        if (lack is null)
        {
            return null;
        }

        var largest = FindLargest(uses);
        return new(
            largest.TrialId,
            $"it wrote {Format(largest.Bytes)} to its scratch folder, and {lack}; "
                + $"put large files on a volume, or ask an operator for more room; {AdviseResume(largest)}"
        );
    }

    private static long FindReserve(DiskLevel disk) => Math.Min(MostDiskReserve, disk.TotalBytes / 20);

    private static TrialUse FindLargest(IReadOnlyList<TrialUse> uses) => uses.MaxBy(use => use.Bytes / use.Workers)!;

    private static string AdviseResume(TrialUse use) =>
        $"'divco resume {use.TrialId}' continues from the last checkpoint";

    private static string Format(long bytes) => bytes < 1e9 ? $"{bytes / 1e6:0} MB" : $"{bytes / 1e9:0.0} GB";
}

/// <summary>The disk or memory that the workers of a trial use on one server.</summary>
internal sealed record TrialUse(string TrialId, int Workers, long Bytes);

internal readonly record struct DiskLevel(long TotalBytes, long FreeBytes);
