using DivCo.Training.Diagnosis;

namespace DivCo.Training.Python;

/// <summary>The numbers that a child reports for an update that it has applied or skipped.</summary>
/// <param name="HasOverflowed">True if the skip has only lowered the loss scale.</param>
/// <param name="Losses">The losses of each of the child's shards.</param>
/// <param name="Norms">The gradient norm of each network.</param>
/// <param name="Rates">The learning rate of each network that has an optimizer.</param>
/// <param name="LossScale">Null unless the precision is fp16.</param>
internal sealed record ChildRecord(
    bool HasBadGradient,
    bool HasBadBuffers,
    bool HasOverflowed,
    IReadOnlyList<Dictionary<string, double>> Losses,
    IReadOnlyDictionary<string, double> Norms,
    IReadOnlyDictionary<string, double> Rates,
    double? LossScale
)
{
    private UpdateOutcome Outcome =>
        this switch
        {
            { HasOverflowed: true } => UpdateOutcome.ScaleLowered,
            { HasBadGradient: true } => UpdateOutcome.BadGradient,
            { HasBadBuffers: true } => UpdateOutcome.BadBuffers,
            _ => UpdateOutcome.Applied,
        };

    /// <summary>Returns the record for the trial's history. It only has the networks of the update.</summary>
    /// <param name="step">The update's step, counted from 1.</param>
    /// <param name="shards">The losses of all workers' shards. Null if this child has all shards.</param>
    public UpdateRecord ToRecord(
        int step,
        UpdateDefinition update,
        IReadOnlyList<IReadOnlyDictionary<string, double>>? shards
    )
    {
        var losses = PythonStepLosses.Average(shards ?? Losses);
        return new(step, update.Name, Outcome, losses, Select(Norms), Select(Rates), LossScale);

        Dictionary<string, double> Select(IReadOnlyDictionary<string, double> values) =>
            values.Where(value => update.Networks.Contains(value.Key)).ToDictionary();
    }
}
