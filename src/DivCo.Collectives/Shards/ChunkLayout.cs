namespace DivCo.Collectives.Shards;

/// <summary>
/// The division of an all-reduce's buffer into chunks. It depends only on the buffer's length and the number of ranks, so all ranks agree without
/// communicating. Chunks start at multiples of 64 bytes, and fit into one message. Each rank owns about the same number of them, but a small buffer
/// may have fewer chunks than there are ranks. The division doesn't affect the bits of the sum.
/// </summary>
internal readonly struct ChunkLayout
{
    /// <summary>The maximum size in bytes of a chunk, and therefore of the data in one message.</summary>
    public const int MaxBytes = 256 << 10;

    private const int Alignment = 64;
    private const int MinBytes = 4096;
    private readonly int _length;
    private readonly int _elements;

    public ChunkLayout(int length, int elementSize, int ranks)
    {
        _length = length;
        var rounds = DivideUp(length, ranks * (long)(MaxBytes / elementSize));
        var even = DivideUp(length, ranks * rounds);
        var aligned = DivideUp(even, Alignment / elementSize) * (Alignment / elementSize);
        _elements = (int)Math.Max(aligned, MinBytes / elementSize);
        Count = (int)DivideUp(length, _elements);
    }

    public int Count { get; }

    public Range RangeOf(int chunk)
    {
        var start = chunk * _elements;
        return start..(start + LengthOf(chunk));
    }

    public int LengthOf(int chunk) => Math.Min(_elements, _length - (chunk * _elements));

    private static long DivideUp(long dividend, long divisor) => (dividend + divisor - 1) / divisor;
}
