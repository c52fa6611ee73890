using DivCo.Training.Children;
using DivCo.Training.Diagnosis;

namespace DivCo.Training.Python;

/// <summary>An update that a child has applied or skipped, and whose numbers may still be on its GPU.</summary>
/// <param name="Step">The update's step, counted from 1.</param>
/// <param name="Shards">The losses of all workers' shards. Null if this child has all shards.</param>
internal sealed record PendingUpdate(int Step, UpdateDefinition Update, IReadOnlyList<ShardLosses>? Shards)
{
    /// <summary>Returns the record for the trial's history. It only has the networks of the update.</summary>
    public UpdateRecord Complete(ChildRecord numbers)
    {
        var outcome = numbers switch
        {
            { HasOverflowed: true } => UpdateOutcome.ScaleLowered,
            { HasBadGradient: true } => UpdateOutcome.BadGradient,
            { HasBadBuffers: true } => UpdateOutcome.BadBuffers,
            _ => UpdateOutcome.Applied,
        };
        var losses = PythonStepLosses.Average(Shards ?? numbers.Losses);
        return new(Step, Update.Name, outcome, losses, Select(numbers.Norms), Select(numbers.Rates), numbers.LossScale);

        Dictionary<string, double> Select(IReadOnlyDictionary<string, double> values) =>
            values.Where(value => Update.Networks.Contains(value.Key)).ToDictionary();
    }
}
