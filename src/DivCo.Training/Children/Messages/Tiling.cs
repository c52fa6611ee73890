namespace DivCo.Training.Children;

/// <summary>The sizes that a Python step declares in its attribute <c>tiling</c>. Each list has one number, or one for each axis that varies.</summary>
/// <param name="Multiple">The step takes the multiples of this length, from the training's size up.</param>
/// <param name="Largest">The longest side of a tile, unless the training's rows are longer.</param>
/// <param name="Of">The tensor whose values the numbers count. Null for the smallest one that <c>sample</c> reads.</param>
public sealed record Tiling(IReadOnlyList<int> Multiple, IReadOnlyList<int> Largest, string? Of)
{
    public const int MaxLength = 1 << 28;

    internal bool IsValid => Multiple.Concat(Largest).All(length => length is >= 1 and <= MaxLength);

    /// <summary>Returns the line of Python that declares these sizes.</summary>
    public override string ToString()
    {
        var of = Of is null ? "" : $", \"of\": \"{Of}\"";
        return $"tiling = {{\"multiple\": {Format(Multiple)}, \"largest\": {Format(Largest)}{of}}}";

        static string Format(IReadOnlyList<int> sides) =>
            sides.Distinct().Count() == 1 ? $"{sides[0]}" : $"({string.Join(", ", sides)})";
    }
}
