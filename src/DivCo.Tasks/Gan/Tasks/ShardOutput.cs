using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The output of one shard for one update. The loss is computed only from these values.</summary>
/// <param name="Statistics">
/// Sums and counts over the shard's samples, one float64 vector. The loss uses their sum over all shards. Null if the shard has none.
/// </param>
/// <param name="Rows">
/// Feature vectors for the contrastive term, [rows, F]. The feature vectors of all shards of a slice are concatenated in the order of the shards.
/// Null if the shard has none to compare.
/// </param>
/// <param name="NormStatistics">
/// The means and variances that batch norm layers computed, with one entry for each call of a network. The networks are in the order of
/// <see cref="GanUpdate.RunningStatistics"/>. Several calls of the same network follow one another.
/// </param>
internal sealed record ShardOutput(Tensor? Statistics, Tensor? Rows, IReadOnlyList<FlatTensors> NormStatistics)
{
    /// <summary>
    /// The last parts of <see cref="Rows"/>, which have equal sizes, may each need a backward pass of their own. They then have no graph there. Each of
    /// these functions returns one of them with its graph, which it may compute again to save memory.
    /// </summary>
    public IReadOnlyList<Func<Tensor>> Parts { get; init; } = [];
}
