using DivCo.Collectives.Shards;
using DivCo.Engine.RandomNumbers;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Draws the latents of a shard. The first latent of a sample is its query. For the contrastive term, a sample also has a positive, which is close to
/// the query, and negatives, which are far from it. <see cref="LatentRows"/> defines the order of the latents.
/// </summary>
/// <param name="contrasts">True if the trial has the contrastive term, so that samples need positives and negatives.</param>
/// <param name="inWholeSteps">True to contrast all samples of every n-th step, instead of every n-th sample of all steps.</param>
internal sealed class ShardLatents(
    TrainingConfig config,
    ShardGrid grid,
    bool contrasts,
    SecondCode secondCode,
    bool inWholeSteps = false
)
{
    private readonly LatentAugmentation _augmentation = new(config.Seed, config.Radius);
    private readonly PhiloxSequence _secondCodes = new(config.Seed, StreamPurpose.SecondCode);
    private readonly int _negatives = config.Negatives / grid.Negatives;
    private readonly int _dim = config.Model.LatentDim;

    /// <summary>Number of samples in a slice. The batch is divided into <c>shards.data</c> slices of equal size.</summary>
    public int Samples { get; } = config.BatchSize / grid.Data;

    /// <summary>Returns the position of a shard's first sample in the global batch.</summary>
    public int FirstOf(int shard) => grid.SliceOf(shard) * Samples;

    /// <summary>Returns the source of only those latents whose images discriminators see: the queries, and perhaps the second codes.</summary>
    public ShardLatents OnlyJudged() =>
        new(config, grid, contrasts: false, secondCode == SecondCode.Judged ? secondCode : SecondCode.None);

    /// <summary>Returns which latents a shard has in one step, and their order.</summary>
    public LatentRows RowsAt(int step, int shard)
    {
        var holdsQueries = grid.NegativeOf(shard) == 0;
        return new(Samples, ContrastedAt(step), _negatives, holdsQueries, holdsQueries ? secondCode : SecondCode.None);
    }

    /// <summary>Returns the weight of the contrastive term in a step. <see cref="GanUpdate.ContrastShare"/> explains it.</summary>
    public double ContrastShareAt(int step) => (double)ContrastedAt(step) * config.ContrastEvery / Samples;

    /// <summary>Draws the latents of a shard, [rows, latent dim].</summary>
    /// <param name="rows">The result of <see cref="RowsAt"/> for this step.</param>
    /// <param name="time">Number of the batch since the start of the trial. It determines the random numbers.</param>
    public HostTensor<float> Draw(LatentRows rows, int time, int shard)
    {
        var drawn = new HostTensor<float>(rows.Count, _dim);
        Span<float> query = stackalloc float[_dim];
        for (var i = 0; i < Samples; i++)
        {
            var sample = FirstOf(shard) + i;
            _augmentation.DrawQuery(time, sample, query);
            if (rows.HoldsQueries)
            {
                query.CopyTo(Row(i));
            }

            if (i < rows.Contrasted)
            {
                DrawContrast(i, sample, query);
            }

            if (rows.HasSecondCodes)
            {
                NormalDistribution.Draw(_secondCodes, time, sample, 0, Row(rows.Count - Samples + i));
            }
        }

        return drawn;

        void DrawContrast(int i, int sample, ReadOnlySpan<float> query)
        {
            var row = i;
            if (rows.HoldsQueries)
            {
                row += Samples;
                _augmentation.DrawPositive(time, sample, query, Row(row));
                row += rows.Contrasted;
            }

            var outside = _augmentation.CreateNegativeDistributions(query);
            for (var j = 0; j < _negatives; j++, row += rows.Contrasted)
            {
                _augmentation.DrawNegative(time, sample, (grid.NegativeOf(shard) * _negatives) + j, outside, Row(row));
            }
        }

        Span<float> Row(int row) => drawn.Values.Slice(row * _dim, _dim);
    }

    /// <summary>Returns how many samples of each slice have a positive and negatives in a step. They are the first samples of the slice.</summary>
    /// <remarks>
    /// With <c>contrast_every: n</c>, each slice numbers its samples from the start of the trial, and counts the multiples of n. So all slices do the
    /// extra work in the same steps, and no worker waits for another. Batches are shuffled, so each condition is sometimes one of the first.
    /// </remarks>
    private int ContrastedAt(int step)
    {
        if (contrasts && inWholeSteps)
        {
            return step % config.ContrastEvery == 0 ? Samples : 0;
        }

        return contrasts ? (int)(MultiplesBefore(step + 1L) - MultiplesBefore(step)) : 0;

        long MultiplesBefore(long end) => ((end * Samples) + config.ContrastEvery - 1) / config.ContrastEvery;
    }
}
