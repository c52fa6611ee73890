using System.Globalization;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// A trial's position in the ranking. If the sweep has one metric and one seed, the position of
/// a finished trial depends only on its own values. So clients can read the ranking page by page while the sweep runs.
/// </summary>
/// <param name="Place">Rank of the trial's <see cref="SeedGroup"/>, or <see cref="Ungrouped"/>.</param>
/// <param name="Step">The step at which the trial was pruned, or one of the constants for other trials. Higher is better.</param>
/// <param name="Score">The trial's score. Lower is better.</param>
internal readonly record struct Standing(int Place, int Step, double Score, int Index) : IComparable<Standing>
{
    /// <summary>Value of <see cref="Place"/> for trials without a group. They rank below all others.</summary>
    public const int Ungrouped = int.MaxValue;

    /// <summary>
    /// Value of <see cref="Step"/> for final values. Trials with final values are compared
    /// with each other, no matter at which step they ended. They rank above all others.
    /// </summary>
    public const int FinalStep = int.MaxValue;

    /// <summary>Value of <see cref="Step"/> for trials that the sweep's time limit has ended.</summary>
    public const int CutShort = FinalStep - 1;

    /// <summary>Value of <see cref="Step"/> for trials that are training, or that a user has interrupted.</summary>
    public const int Unfinished = FinalStep - 2;

    /// <summary>Returns the position of a trial without a rank: after all ranked trials.</summary>
    public static Standing Unranked(int index) => new(Ungrouped, Step: -1, Score: 0, index);

    public int CompareTo(Standing other) =>
        (Place, -(long)Step, Score, Index).CompareTo((other.Place, -(long)other.Step, other.Score, other.Index));

    /// <summary>Parses the output of <see cref="ToString"/>. Null if the text is something else.</summary>
    public static Standing? Parse(string text) =>
        text.Split('/') is [var place, var step, var score, var index]
        && int.TryParse(place, NumberStyles.None, CultureInfo.InvariantCulture, out var first)
        && int.TryParse(step, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var second)
        && double.TryParse(score, NumberStyles.Float, CultureInfo.InvariantCulture, out var third)
        && double.IsFinite(third)
        && int.TryParse(index, NumberStyles.None, CultureInfo.InvariantCulture, out var last)
            ? new Standing(first, second, third, last)
            : null;

    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Place}/{Step}/{Score:R}/{Index}");
}
