using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>One term of an update's loss. The loss is the sum of weight times value over all terms.</summary>
/// <param name="Name">Name of the metric that reports the term's value, without its weight.</param>
/// <param name="Value">A float64 scalar with an autograd graph.</param>
internal sealed record LossTerm(string Name, double Weight, Tensor Value)
{
    /// <summary>
    /// Name of the total loss that includes the term. Null for <see cref="GanUpdate.LossName"/>. An update that trains several networks at once can
    /// have a total loss for each of them.
    /// </summary>
    public string? Loss { get; init; }
}
