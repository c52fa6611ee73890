using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using static TorchSharp.torch;

#pragma warning disable RS0030 // This class configures libtorch itself, before a ComputeDevice exists.

namespace DivCo.Training.Torch;

/// <summary>
/// Makes oneDNN use the same cache sizes on every machine. oneDNN divides convolutions into blocks by the sizes of the processor's caches, and the
/// blocks determine the order in which it adds numbers. So without this class, machines with different caches would train different weights. Some
/// virtual machines even hide the sizes. oneDNN 3.7 then assumes that each cache holds one byte, and its convolutions are wrong.
/// </summary>
/// <remarks>
/// oneDNN has no setting for the sizes, so this class writes them into oneDNN's memory. oneDNN describes the processor in an object of the class
/// <c>Xbyak::util::Cpu</c>, among the variables of libtorch_cpu.so. In oneDNN 3.7.1, which libtorch 2.10 contains, the object consists of 32-bit
/// words. The first 10 words are the sizes of the caches. The next 10 are the numbers of cores that share each cache. Then come the number of caches,
/// the version of AVX10, and 7 words that identify the processor.
/// </remarks>
internal static unsafe partial class OneDnnCaches
{
    private const int MaxCaches = 10;
    private const int WordsBeforeIdentity = (2 * MaxCaches) + 2;

    // Sizes in bytes of the first, second and third level of caches, per core. They are close to those of current processors.
    private static readonly uint[] _sizes = [32 << 10, 1 << 20, 1 << 20];

    /// <summary>
    /// Sets the same sizes on every machine. Works only with libtorch 2.10. Call this method before any other convolution, because oneDNN plans the
    /// computation for each shape once and keeps the plan.
    /// </summary>
    /// <returns>False if the sizes weren't found in memory. If so, nothing was changed.</returns>
    public static bool Unify()
    {
        // This first convolution makes oneDNN create its description of the processor. oneDNN also keeps its plan for this shape, which is based on
        // the old cache sizes. So networks must never use this shape.
        using (NewDisposeScope())
        {
            _ = nn.functional.conv2d(ones(2, 1, 5, 7), ones(1, 1, 2, 3));
        }

        var search = new Search();
        _ = VisitLibraries(&SearchLibrary, &search);
        if (search.Found != 1)
        {
            return false;
        }

        Write(new Span<uint>(search.Description, WordsBeforeIdentity));
        return true;
    }

    /// <summary>Finds descriptions of a processor in memory.</summary>
    /// <param name="words">The memory to search.</param>
    /// <param name="identity">The words that <see cref="Identify"/> returns.</param>
    /// <returns>The start of each description.</returns>
    internal static List<int> Find(ReadOnlySpan<uint> words, ReadOnlySpan<uint> identity)
    {
        List<int> found = [];
        var from = WordsBeforeIdentity;
        while (from < words.Length && words[from..].IndexOf(identity) is >= 0 and var distance)
        {
            var start = from + distance - WordsBeforeIdentity;
            if (IsDescription(words.Slice(start, WordsBeforeIdentity)))
            {
                found.Add(start);
            }

            from += distance + 1;
        }

        return found;
    }

    /// <summary>Writes the sizes into a description of the processor, and declares that no cores share a cache.</summary>
    internal static void Write(Span<uint> description)
    {
        description[..(2 * MaxCaches)].Clear();
        _sizes.CopyTo(description);
        description.Slice(MaxCaches, _sizes.Length).Fill(1);
        description[2 * MaxCaches] = (uint)_sizes.Length;
    }

    /// <summary>Returns the words with which Xbyak identifies a processor.</summary>
    /// <param name="signature">EAX of the instruction CPUID for leaf 1.</param>
    internal static uint[] Identify(uint signature)
    {
        uint stepping = signature & 0xF,
            model = (signature >> 4) & 0xF,
            family = (signature >> 8) & 0xF,
            extendedModel = (signature >> 16) & 0xF,
            extendedFamily = (signature >> 20) & 0xFF;
        var fullFamily = family == 15 ? family + extendedFamily : family;
        var fullModel = family is 6 or 15 ? (extendedModel << 4) + model : model;
        return [model, family, stepping, extendedModel, extendedFamily, fullFamily, fullModel];
    }

    /// <summary>Returns true if the words could describe a processor: a size and a number of cores for each cache, and zeros after them.</summary>
    private static bool IsDescription(ReadOnlySpan<uint> words)
    {
        var count = words[2 * MaxCaches];
        return count <= MaxCaches
            && IsFilled(words[..MaxCaches], (int)count)
            && IsFilled(words.Slice(MaxCaches, MaxCaches), (int)count);
    }

    private static bool IsFilled(ReadOnlySpan<uint> words, int count) =>
        !words[..count].Contains(0u) && !words[count..].ContainsAnyExcept(0u);

    /// <summary>Searches the writable memory of libtorch_cpu.so. This callback runs once for each loaded library.</summary>
    /// <returns>0, to continue with the next library.</returns>
    [UnmanagedCallersOnly]
    private static int SearchLibrary(Library* library, nuint size, Search* search)
    {
        const uint loaded = 1,
            writable = 2;
        if (!MemoryMarshal.CreateReadOnlySpanFromNullTerminated(library->Name).EndsWith("/libtorch_cpu.so"u8))
        {
            return 0;
        }

        var identity = Identify((uint)X86Base.CpuId(1, 0).Eax);
        foreach (ref readonly var segment in new ReadOnlySpan<Segment>(library->Segments, library->SegmentCount))
        {
            if (segment.Type == loaded && (segment.Flags & writable) != 0)
            {
                var start = (uint*)(library->Address + segment.Address);
                var found = Find(new ReadOnlySpan<uint>(start, (int)(segment.Size / sizeof(uint))), identity);
                search->Found += found.Count;
                search->Description = found.Count > 0 ? start + found[0] : search->Description;
            }
        }

        return 0;
    }

    [LibraryImport("libc", EntryPoint = "dl_iterate_phdr")]
    private static partial int VisitLibraries(delegate* unmanaged<Library*, nuint, Search*, int> visit, Search* search);

    private struct Search
    {
        public int Found;
        public uint* Description;
    }

    /// <summary>The beginning of <c>dl_phdr_info</c> in link.h.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly struct Library
    {
        public readonly nuint Address;
        public readonly byte* Name;
        public readonly Segment* Segments;
        public readonly ushort SegmentCount;
    }

    /// <summary><c>Elf64_Phdr</c> in elf.h.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly struct Segment
    {
        public readonly uint Type;
        public readonly uint Flags;
        private readonly nuint _offset;
        public readonly nuint Address;
        private readonly nuint _physicalAddress;
        private readonly nuint _sizeInFile;
        public readonly nuint Size;
        private readonly nuint _alignment;
    }
}
