using DivCo.Training.Config;

namespace DivCo.Training.Tasks.Exported;

/// <summary>The tensors that metrics can take, or the shapes of one row of each. A row is one condition of the batch.</summary>
/// <param name="Real">The target of a pair, or a real image of the class. Null if the task has neither.</param>
internal sealed record MetricInputs<T>(T Generated, T? Real, T Condition, T Latents)
    where T : class
{
    /// <summary>Returns the inputs that exist, by the names that <c>save_metric</c> writes.</summary>
    public Dictionary<string, T> ByName() =>
        new (string Name, T? Value)[]
        {
            ("generated", Generated),
            ("real", Real),
            ("condition", Condition),
            ("latents", Latents),
        }
            .Where(input => input.Value is not null)
            .ToDictionary(input => input.Name, input => input.Value!);
}

internal static class MetricInputs
{
    /// <summary>Returns the shapes of the inputs that a trial has.</summary>
    public static MetricInputs<long[]> Describe(TrainingConfig config, long[] condition)
    {
        var image = config.Model.ImageSize.Shape(config.Model.Channels);
        return new(image, config.Unpaired is null ? image : null, condition, [config.Model.LatentDim]);
    }
}
