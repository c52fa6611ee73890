namespace DivCo.Training.Children;

/// <summary>The findings of one call of a Python step's method <c>measure</c>.</summary>
/// <param name="Names">Names of its metrics. Null if the step has <c>reduce_measures</c>, which may need many rows to return any.</param>
/// <param name="Passes">The most calls of one layer.</param>
/// <param name="KeepsState">True if the call has changed the step, perhaps only a cache.</param>
/// <param name="Accumulator">The path of a changed object that collects rows, such as a metric of torchmetrics. Null if there is none.</param>
public sealed record MeasureProbe(IReadOnlyList<string>? Names, int Passes, bool KeepsState, string? Accumulator)
{
    /// <summary>True if the step has the method <c>reduce_measures</c>.</summary>
    public bool Reduces => Names is null;

    /// <summary>A warning if the step's author may expect a metric of all rows instead of a mean. Otherwise null.</summary>
    public string? Warning =>
        Accumulator is null || Reduces
            ? null
            : $"measure calls {Accumulator} with one row at a time, and the results are averaged. That isn't its compute() of all rows, "
                + "so a perplexity, an F1 or an AUROC would be wrong. Return each row's tensors, and compute the metric in reduce_measures(self, rows); "
                + "if you want the mean, call the metric's functional form";
}
