using System.Runtime.Intrinsics.X86;

namespace DivCo.Platform;

/// <summary>The data caches of this processor, from the same source as oneDNN reads them: the instruction CPUID.</summary>
public static class ProcessorCaches
{
    private const int IntelLeaf = 4;
    private const int AmdLeaf = unchecked((int)0x8000001D);
    private const int HighestExtendedLeaf = unchecked((int)0x80000000);
    private const int MaxCaches = 10;

    private const int NoCache = 0;
    private const int InstructionCache = 2;

    /// <summary>Returns the size of each cache and the number of threads that share it, such as "32K/2 512K/2 32768K/16".</summary>
    public static string Describe()
    {
        var hasAmdLeaf = (uint)X86Base.CpuId(HighestExtendedLeaf, 0).Eax >= unchecked((uint)AmdLeaf);
        var leaf = hasAmdLeaf ? AmdLeaf : IntelLeaf;
        var caches = Enumerable
            .Range(0, MaxCaches)
            .Select(index => X86Base.CpuId(leaf, index))
            .TakeWhile(cache => Field(cache.Eax, start: 0, bits: 5) != NoCache)
            .Where(cache => Field(cache.Eax, start: 0, bits: 5) != InstructionCache)
            .Select(cache => Describe(cache.Eax, cache.Ebx, cache.Ecx));
        return string.Join(' ', caches.DefaultIfEmpty("hidden"));
    }

    /// <summary>Describes one cache. Both makers use the same registers, and store each count minus one.</summary>
    internal static string Describe(int eax, int ebx, int ecx)
    {
        var threads = Field(eax, start: 14, bits: 12) + 1;
        var lineBytes = Field(ebx, start: 0, bits: 12) + 1;
        var partitions = Field(ebx, start: 12, bits: 10) + 1;
        var ways = Field(ebx, start: 22, bits: 10) + 1;
        var sets = Field(ecx, start: 0, bits: 32) + 1;
        return $"{lineBytes * partitions * ways * sets / 1024}K/{threads}";
    }

    private static long Field(int register, int start, int bits) => ((uint)register >> start) & ((1L << bits) - 1);
}
