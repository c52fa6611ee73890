namespace DivCo.Engine.Training;

/// <summary>A skipped update, as users read it.</summary>
/// <param name="Step">The update's step, counted from 1.</param>
/// <param name="Rows">Names of the step's rows, at most <see cref="MaxRows"/>. Empty if they couldn't be found.</param>
/// <param name="BadRows">Names of the rows that were found guilty, in this step or in an earlier one.</param>
/// <param name="Explanation">A few lines with the cause and the cure. Null if this skip wasn't examined.</param>
public sealed record SkipReport(
    int Step,
    string Update,
    IReadOnlyList<string> Rows,
    IReadOnlyList<string> BadRows,
    string? Explanation
)
{
    public const int MaxRows = 64;
}
