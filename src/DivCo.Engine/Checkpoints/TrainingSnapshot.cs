namespace DivCo.Engine.Checkpoints;

/// <summary>
/// The state that a checkpoint stores. Everything else that a training needs to resume (counters, positions in the data, random streams) follows from
/// the step.
/// </summary>
/// <param name="Step">Number of completed steps.</param>
/// <param name="Weights">Parameters and buffers of all networks.</param>
/// <param name="Moments">Moments of the optimizers.</param>
public sealed record TrainingSnapshot(
    int Step,
    IReadOnlyList<TensorRecord> Weights,
    IReadOnlyList<TensorRecord> Moments
)
{
    /// <summary>Suffix for the name of a tensor's running average.</summary>
    public const string AverageSuffix = ".average";

    /// <summary>Weights for generating images: the running average of each tensor that has one, otherwise the tensor itself.</summary>
    public IReadOnlyList<TensorRecord> AveragedWeights
    {
        get
        {
            var byName = Weights.ToDictionary(tensor => tensor.Name);
            var averages = byName.Keys.Select(name => name + AverageSuffix).ToHashSet();
            return
            [
                .. from tensor in Weights
                where !averages.Contains(tensor.Name)
                select byName.GetValueOrDefault(tensor.Name + AverageSuffix, tensor) with
                {
                    Name = tensor.Name,
                },
            ];
        }
    }
}
