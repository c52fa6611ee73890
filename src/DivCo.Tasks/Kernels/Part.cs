namespace DivCo.Tasks.Kernels;

/// <summary>A range of indexes.</summary>
internal readonly record struct Part(int Start, int Count)
{
    public int End => Start + Count;

    public static Part All(int count) => new(0, count);

    /// <summary>Divides two positive numbers, and rounds up.</summary>
    public static int DivideUp(int number, int divisor) => (number + divisor - 1) / divisor;

    public static int RoundUp(int number, int multiple) => DivideUp(number, multiple) * multiple;

    public bool Contains(int index) => index >= Start && index < End;

    /// <summary>Returns one of several nearly equal shares of this range. It may be empty.</summary>
    public Part Share(int index, int shares)
    {
        var start = (int)((long)Count * index / shares);
        var end = (int)((long)Count * (index + 1) / shares);
        return new(Start + start, end - start);
    }

    /// <summary>Cuts this range into as few pieces as possible. All but the last have the same size, and none is larger than the first.</summary>
    /// <param name="most">The largest size of a piece. A multiple of <paramref name="multiple"/>.</param>
    /// <param name="multiple">A number that divides the size of each piece but the last.</param>
    public Part[] Cut(int most, int multiple = 1)
    {
        if (Count == 0)
        {
            return [];
        }

        var size = RoundUp(DivideUp(Count, DivideUp(Count, most)), multiple);
        var pieces = new Part[DivideUp(Count, size)];
        for (var i = 0; i < pieces.Length; i++)
        {
            pieces[i] = new(Start + (i * size), Math.Min(size, Count - (i * size)));
        }

        return pieces;
    }
}
