namespace DivCo.Protocol;

/// <summary>The number of significant digits with which the terminal and the pages show a sweep's goal.</summary>
public static class ValueDigits
{
    /// <summary>The digits of any other number.</summary>
    public const int Usual = 4;

    public const int Most = 8;

    /// <summary>Returns the fewest digits that tell the five best trials apart.</summary>
    public static int Count(IEnumerable<V1.Trial> trials)
    {
        var best = trials.Where(trial => trial.HasRank).OrderBy(trial => trial.Rank).Take(5);
        var values = best.Select(trial => trial.Value).ToList();
        return Enumerable.Range(Usual, Most - Usual + 1).First(digits => CountTexts(digits) == CountTexts(Most));

        int CountTexts(int digits) => values.DistinctBy(value => value.ToString($"G{digits}")).Count();
    }
}
