using DivCo.Collectives.Shards;
using DivCo.Formats;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// One update of a training step. It computes a loss and trains some of the networks. A step can consist of several updates. The batch is divided
/// into slices, and each slice into one or several shards. The loss is computed only from the outputs of the shards. The contrastive term compares
/// feature vectors within a slice. All other terms are computed from statistics: sums and counts over the samples, added up over all shards. Each
/// shard backpropagates the gradient of the loss with respect to its own outputs. The gradients of all shards add up to the exact gradient of the
/// loss, even if a term is a ratio of sums.
/// </summary>
internal abstract class GanUpdate
{
    /// <summary>Name of the metric that reports the total loss.</summary>
    public abstract string LossName { get; }

    /// <summary>The name by which users know the update, such as d. Updates of one name train the same tensors.</summary>
    public string Name => LossName[MetricNames.LossPrefix.Length..];

    /// <summary>
    /// The tensors that the update trains, in the order of the gradient buffer. If several updates of a step train the same tensors, they also share
    /// the optimizer's moments of these tensors.
    /// </summary>
    public abstract IReadOnlyList<FlatTensors> Trained { get; }

    /// <summary>The running statistics of the batch norm layers in the trained networks.</summary>
    public virtual IReadOnlyList<RunningStatistics> RunningStatistics => [];

    /// <summary>Number of elements in <see cref="ShardOutput.Statistics"/>.</summary>
    public int StatisticsLength => SumNames.Count * NamedSum.Length;

    /// <summary>
    /// Returns true if the shard takes part in the update of this step. The shard with a slice's queries always does. The others hold only negatives,
    /// so they rest without the contrastive term, and in the steps in which it compares no conditions.
    /// </summary>
    public bool Includes(ShardGrid grid, int shard) => grid.NegativeOf(shard) == 0 || RowsLength(shard) > 0;

    /// <summary>Returns true if the shard has <see cref="ShardOutput.NormStatistics"/> in this step.</summary>
    public virtual bool ChangesBuffers(ShardGrid grid, int shard) => Includes(grid, shard);

    /// <summary>Returns the number of elements in <see cref="ShardOutput.Rows"/> in this step. 0 if the loss doesn't compare feature vectors.</summary>
    public virtual int RowsLength(int shard) => 0;

    /// <summary>Runs the forward pass of a shard in the task's current step. Repeated calls return exactly the same values.</summary>
    public abstract ShardOutput Forward(int shard);

    /// <summary>Returns all loss terms except the contrastive term.</summary>
    /// <param name="statistics">The sum of <see cref="ShardOutput.Statistics"/> over all shards.</param>
    public IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics) =>
        CreateTerms(NamedSum.ComputeMeans(SumNames, statistics));

    /// <summary>
    /// Returns the contrastive term for one slice of the batch. The terms of all slices are added. Null if the loss has no contrastive term.
    /// </summary>
    /// <param name="rows">Feature vectors of all shards of the slice, in the order of the shards, float64.</param>
    public virtual LossTerm? SliceTerm(Tensor rows) => null;

    /// <summary>The contrastive term. Null if the loss has none.</summary>
    public virtual ContrastiveTerm? Contrast => null;

    /// <summary>
    /// Weight of the contrastive term in this step: 1 on average, and 0 if the step compares no conditions. With <c>contrast_every: n</c>, the term
    /// compares one in n conditions, and each of them counts n times. For example, if a step compares 3 of its 8 conditions and n is 2, the weight is
    /// 6 / 8.
    /// </summary>
    public virtual double ContrastShare => 0;

    /// <summary>True if the loss has the contrastive term, which is computed separately for each slice of the batch.</summary>
    public bool HasSliceTerm => Contrast is not null;

    /// <summary>The names of all sums that a shard can have.</summary>
    protected abstract IReadOnlyList<string> SumNames { get; }

    /// <summary>Returns the <see cref="ShardOutput.Statistics"/> with a shard's sums.</summary>
    protected Tensor? Pack(IReadOnlyList<NamedSum> sums) => NamedSum.Pack(SumNames, sums);

    /// <inheritdoc cref="GlobalTerms" path="/summary"/>
    /// <param name="means">The mean over the whole batch for each of the <see cref="SumNames"/>.</param>
    protected abstract IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means);
}
