using DivCo.Training.Sampling;
using DivCo.Training.Settings;

namespace DivCo.Training.Evaluation;

/// <summary>The limit for the held-out rows of a checkpoint. It depends only on counts, so every machine measures the same rows.</summary>
/// <param name="Most">The most rows, unless <see cref="AllowsAll"/> is true.</param>
/// <param name="TrainedRows">The size of the training beside which all rows may be cheap. 0 if the limit is fixed.</param>
public sealed record RowLimit(int Most, long TrainedRows = 0)
{
    /// <summary>Training on a row takes about three forward passes, and measuring may add a tenth.</summary>
    private const double PassesPerTrainedRow = 0.3;

    private const int MostByDefault = 100_000;

    /// <summary>Later rows may be larger than the first ones, and a default must not fail a trial.</summary>
    private const long MostBytesByDefault = Measures.MaxBytes / 4;

    public static RowLimit Usual { get; } = new(256);

    /// <summary>True for the checkpoint of a trial's last step.</summary>
    public bool IsLast { get; init; }

    /// <summary>Returns the limit for a trial's checkpoint after so many steps.</summary>
    public static RowLimit For(TrainingConfig config, int step)
    {
        var isLast = step == config.Steps;
        if (config.ValidationRows is { } rows)
        {
            return new(rows) { IsLast = isLast };
        }

        return isLast ? Usual with { TrainedRows = (long)config.Steps * config.BatchSize, IsLast = true } : Usual;
    }

    /// <summary>Returns true if there are more rows than <see cref="Most"/>, and all of them are cheap.</summary>
    /// <param name="passes">The forward passes for sampling and measuring one row.</param>
    /// <param name="rowBytes">The mean size of a row's results for <c>reduce_measures</c>.</param>
    internal bool AllowsAll(int rows, double passes, double rowBytes) =>
        rows > Most
        && rows <= MostByDefault
        && rows * Math.Max(1, passes) <= PassesPerTrainedRow * TrainedRows
        && rows * rowBytes <= MostBytesByDefault;
}
