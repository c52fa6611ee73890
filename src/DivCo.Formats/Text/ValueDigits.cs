using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The number of significant digits with which the terminal and the pages show a sweep's goal.</summary>
public static class ValueDigits
{
    /// <summary>The digits of any other number.</summary>
    public const int Usual = 4;

    public const int Most = 8;

    /// <summary>Formats a number for the terminal and the pages. <c>precise</c> in <c>draw.js</c> does the same.</summary>
    public static string Format(double number, int digits = Usual)
    {
        if (double.IsInteger(number) && Math.Abs(number) <= ParameterPath.MaxExactInteger)
        {
            return $"{(long)number}"; // a seed must be complete to be copied
        }

        var rounded = double.Parse(number.ToString($"G{digits}"));
        return rounded.ToString(Math.Abs(rounded) is >= 1e-4 and < 1e6 ? "0.############" : "0.########e0");
    }

    /// <summary>Returns the fewest digits that tell the five best trials apart.</summary>
    public static int Count(IEnumerable<Trial> trials)
    {
        var best = trials.Where(trial => trial.HasRank).OrderBy(trial => trial.Rank).Take(5);
        var values = best.Select(trial => trial.Value).ToList();
        return Enumerable.Range(Usual, Most - Usual + 1).First(digits => CountTexts(digits) == CountTexts(Most));

        int CountTexts(int digits) => values.DistinctBy(value => value.ToString($"G{digits}")).Count();
    }
}
