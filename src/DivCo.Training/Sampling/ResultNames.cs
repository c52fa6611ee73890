namespace DivCo.Training.Sampling;

/// <summary>The names of the results for rows of the data. An upload may come from a stranger, so a name never becomes a path as it is.</summary>
public static class ResultNames
{
    /// <summary>Name of the overview picture, without its extension.</summary>
    public const string Grid = "grid";

    public const string Animation = "walk.webp";

    private const int MaxLetters = 60;

    /// <summary>Returns each row's file name without its extension. If a row has none, or two are equal, all names begin with their numbers.</summary>
    /// <param name="count">Number of rows in the data.</param>
    /// <param name="findFile">Returns null for a row without a name.</param>
    public static string[] Choose(IReadOnlyList<int> rows, int count, Func<int, string?> findFile)
    {
        string[] stems = [.. rows.Select(findFile).Select(FindStem)];
        var different = stems.Append("").Append(Grid).Distinct(StringComparer.OrdinalIgnoreCase).Count();
        if (different == stems.Length + 2)
        {
            return stems;
        }

        var digits = Math.Max(4, $"{count - 1}".Length);
        return [.. stems.Zip(rows, (stem, row) => $"{row}".PadLeft(digits, '0') + (stem == "" ? "" : $"-{stem}"))];
    }

    private static string FindStem(string? file)
    {
        var letters = Path.GetFileNameWithoutExtension(file ?? "").Take(MaxLetters);
        return string.Concat(letters.Select(letter => IsPlain(letter) ? letter : '_')).TrimStart('.');

        static bool IsPlain(char letter) => char.IsLetterOrDigit(letter) || letter is '-' or '.' or ' ';
    }
}
