using DivCo.Training.Config;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>
/// An exponential moving average of weights over the steps of a trial. Images generated from the average are better than those from the newest
/// weights, because the newest weights fluctuate around the average. The average adapts quickly at first, so that a short training isn't dominated by
/// the initial weights.
/// </summary>
/// <param name="sources">The weights, which continue to be trained.</param>
/// <param name="decay">The share of the average that is kept in each step, or 0 for no average. In the first steps, a smaller share is kept.</param>
internal sealed class RunningAverage(IReadOnlyList<FlatTensors> sources, double decay) : IDisposable
{
    private readonly OrderedDictionary<FlatTensors, FlatTensors> _averages = new(
        sources.Where(_ => decay > 0).Select(source => KeyValuePair.Create(source, CopyOf(source)))
    );

    public IReadOnlyList<FlatTensors> Tensors => _averages.Values;

    /// <summary>Returns the running average of the given weights. Null if no average is kept for them.</summary>
    public FlatTensors? Find(FlatTensors source) => _averages.GetValueOrDefault(source);

    /// <summary>Adds the current weights to the average after a step.</summary>
    /// <param name="step">Number of completed steps, including this one.</param>
    public void Add(int step)
    {
        using var _ = no_grad();
        foreach (var (source, average) in _averages)
        {
            var kept = OptimizerConfig.LimitDecay(decay, step);
            using var old = kept.ToScalar();
            using var share = (1 - kept).ToScalar();
            average.Buffer.mul_(old).add_(source.Buffer, share);
        }
    }

    public void Dispose()
    {
        foreach (var tensors in Tensors)
        {
            tensors.Dispose();
        }
    }

    private static FlatTensors CopyOf(FlatTensors source)
    {
        var copy = new FlatTensors(source.Layout, source.Device);
        copy.CopyFrom(source);
        return copy;
    }
}
