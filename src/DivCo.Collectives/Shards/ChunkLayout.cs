namespace DivCo.Collectives.Shards;

/// <summary>
/// The division of an all-reduce's buffer into chunks. Each chunk has an owner: the rank that computes the chunk's sum for all ranks. The division
/// depends only on the buffer's length and the number of ranks, so all ranks agree without communicating. Chunks start at multiples of 64 bytes, fit
/// into one message, and are assigned to the ranks round-robin. A small buffer may have fewer chunks than there are ranks. The division doesn't
/// affect the bits of the sum.
/// </summary>
internal readonly struct ChunkLayout
{
    /// <summary>The maximum size in bytes of a chunk, and therefore of the data in one message.</summary>
    public const int MaxBytes = 256 << 10;

    private const int Alignment = 64;
    private const int MinBytes = 4096;
    private readonly int _length;
    private readonly int _elements;
    private readonly int _ranks;

    public ChunkLayout(int length, int elementSize, int ranks)
    {
        _length = length;
        _ranks = ranks;
        var rounds = DivideUp(length, ranks * (long)(MaxBytes / elementSize));
        var even = DivideUp(length, ranks * rounds);
        var aligned = DivideUp(even, Alignment / elementSize) * (Alignment / elementSize);
        _elements = (int)Math.Max(aligned, MinBytes / elementSize);
        Count = (int)DivideUp(length, _elements);
    }

    public int Count { get; }

    public int OwnerOf(int chunk) => chunk % _ranks;

    public int OwnedBy(int rank) => (Count / _ranks) + (rank < Count % _ranks ? 1 : 0);

    public Range RangeOf(int chunk)
    {
        var start = chunk * _elements;
        return start..(start + LengthOf(chunk));
    }

    public int LengthOf(int chunk) => Math.Min(_elements, _length - (chunk * _elements));

    private static long DivideUp(long dividend, long divisor) => (dividend + divisor - 1) / divisor;
}
