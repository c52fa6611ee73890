namespace DivCo.Platform;

/// <summary>Divides the elements of a tensor into pieces, so that copying them needs little memory, and no span has 2 GiB or more.</summary>
public static class Pieces
{
    /// <summary>Number of float32 elements in 1 MiB.</summary>
    public const int Length = 1 << 18;

    public static IEnumerable<(int Start, int Length)> Of(int elements, int most = Length)
    {
        for (var start = 0L; start < elements; start += most)
        {
            yield return ((int)start, (int)Math.Min(most, elements - start));
        }
    }
}
