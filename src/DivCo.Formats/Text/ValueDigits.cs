using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The number of significant digits with which the terminal and the pages show a sweep's goal.</summary>
public static class ValueDigits
{
    /// <summary>The digits of any other number.</summary>
    public const int Usual = 4;

    public const int Most = 8;

    /// <summary>A number with more significant digits was drawn or computed, and not typed.</summary>
    private const int MostTyped = 12;

    /// <summary>Larger whole numbers are rarely counts. Every large float is whole.</summary>
    private const double LargestCount = 1e9;

    /// <summary>Formats a number for the terminal and the pages. <c>precise</c> in <c>format.js</c> does the same.</summary>
    public static string Format(double number, int digits = Usual)
    {
        if (double.IsInteger(number) && Math.Abs(number) < LargestCount)
        {
            return $"{(long)number}";
        }

        var rounded = Round(number, digits);
        return rounded.ToString(Math.Abs(rounded) is >= 1e-4 and < 1e6 ? "0.################" : "0.##############e0");
    }

    /// <summary>Formats the value of a setting; see <see cref="RoundSetting"/>. <c>formatSetting</c> in <c>format.js</c> writes the same text.</summary>
    public static string FormatSetting(double number) =>
        double.IsInteger(number) && Math.Abs(number) <= ParameterPath.MaxExactInteger
            ? $"{(long)number}" // a seed must be complete to be copied
            : Format(RoundSetting(number), MostTyped);

    /// <summary>
    /// Rounds the value of a setting, but not into another one. A typed number stays as it is. A drawn one keeps four digits that tell it from its
    /// neighbours: the nines of 0.99991234 and the zeros of 1.0001234 don't count.
    /// </summary>
    public static double RoundSetting(double number)
    {
        if (!double.IsFinite(number) || double.IsInteger(number) || Round(number, MostTyped) == number)
        {
            return number;
        }

        var decimals = Math.Abs(number).ToString("E15")[2..];
        var repeated = decimals.TakeWhile(digit => digit is '0' or '9' && digit == decimals[0]).Count();
        return Round(number, repeated < 2 ? Usual : Math.Min(MostTyped, Usual + repeated));
    }

    /// <summary>Returns the fewest digits that tell the five best trials apart.</summary>
    public static int Count(IEnumerable<Trial> trials)
    {
        var best = trials.Where(trial => trial.HasRank).OrderBy(trial => trial.Rank).Take(5);
        var values = best.Select(trial => trial.Value).ToList();
        return Enumerable.Range(Usual, Most - Usual + 1).First(digits => CountTexts(digits) == CountTexts(Most));

        int CountTexts(int digits) => values.DistinctBy(value => value.ToString($"G{digits}")).Count();
    }

    private static double Round(double number, int digits) => double.Parse(number.ToString($"G{digits}"));
}
