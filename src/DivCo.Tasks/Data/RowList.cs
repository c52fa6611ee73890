namespace DivCo.Tasks.Data;

/// <summary>The rows of a <see cref="DataSurvey"/> that have a problem in common.</summary>
/// <param name="Lines">A line for each of the first rows, which starts with its name.</param>
public sealed record RowList(int Count, IReadOnlyList<string> Lines)
{
    private const int MostLines = 1000;

    internal static RowList Empty { get; } = new(0, []);

    internal static RowList Create(IEnumerable<string> lines)
    {
        var all = lines.ToList();
        return new(all.Count, [.. all.Take(MostLines)]);
    }

    /// <summary>Returns the first lines, and then one that counts the others.</summary>
    public IEnumerable<string> List(int most)
    {
        var shown = Lines.Take(most).ToList();
        return Count > shown.Count ? [.. shown, $"and {Count - shown.Count} more"] : shown;
    }
}
