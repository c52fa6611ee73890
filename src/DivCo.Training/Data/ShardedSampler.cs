using DivCo.Training.RandomNumbers;
using DivCo.Training.Settings;

namespace DivCo.Training.Data;

/// <summary>
/// Selects the images of each training step. Each epoch (pass over the data set) has a new random order, and leaves out the last batch if it's
/// incomplete. The selection depends only on the arguments, so all workers select the same images without communicating.
/// </summary>
/// <param name="seed">Seed of the trial.</param>
/// <param name="count">Number of images in the data set.</param>
/// <param name="batchSize">Number of images in a step, over all shards.</param>
/// <exception cref="TrainingConfigException">The data set has fewer images than one batch.</exception>
internal sealed class ShardedSampler(ulong seed, int count, int batchSize)
{
    private readonly int _stepsPerEpoch =
        batchSize <= count
            ? count / batchSize
            : throw new TrainingConfigException(
                $"trial.batch_size: {batchSize} is more than the {count} images of the data set; lower it."
            );

    private readonly Lock _gate = new();

    /// <summary>For each row, the sum of the weights up to and including its own.</summary>
    private readonly double[] _sums = [];
    private int _epoch = -1;
    private int[] _order = [];

    /// <summary>
    /// The images of each class, to draw all classes equally often. Each image is then an independent draw of a class and of one of its images, as with
    /// PyTorch's WeightedRandomSampler. Null for epochs.
    /// </summary>
    public int[][]? Classes { get; init; }

    /// <summary>The weight of each row. Each row of a batch is then an independent draw, as with PyTorch's WeightedRandomSampler. Null for epochs.</summary>
    public IReadOnlyList<double>? Weights
    {
        get;
        init
        {
            field = value;
            var sum = 0.0;
            _sums = [.. (value ?? []).Select(weight => sum += weight)];
        }
    }

    /// <summary>Returns a number that differs whenever the same row is drawn again: the epoch, or with weights the position among all draws.</summary>
    /// <param name="sample">Position in the batch.</param>
    public long NumberDraw(int step, int sample) =>
        Weights is null ? step / _stepsPerEpoch : ((long)step * batchSize) + sample;

    /// <summary>Returns the indices of the images of one step, in batch order. Thread-safe.</summary>
    public ReadOnlySpan<int> Batch(int step)
    {
        if (Classes is not null)
        {
            return Enumerable.Range(0, batchSize).Select(sample => Draw(Draw(Classes, sample, 0), sample, 1)).ToArray();
        }

        if (Weights is not null)
        {
            return Enumerable.Range(0, batchSize).Select(sample => DrawWeighted(step, sample)).ToArray();
        }

        var (epoch, batch) = Math.DivRem(step, _stepsPerEpoch);
        lock (_gate)
        {
            if (epoch != _epoch)
            {
                _order = Order(seed, epoch, count);
                _epoch = epoch;
            }

            return _order.AsSpan(batch * batchSize, batchSize);
        }

        T Draw<T>(T[] choices, int sample, uint element) =>
            choices[
                new PhiloxStream(seed, StreamPurpose.BalancedDraw).Bits((uint)step, (uint)sample, 0, element)
                    % (ulong)choices.Length
            ];
    }

    /// <summary>Returns the image indices 0 to <paramref name="count"/> - 1 in the random order of one epoch.</summary>
    public static int[] Order(ulong seed, int epoch, int count)
    {
        var stream = new PhiloxStream(seed, StreamPurpose.EpochOrder);
        var keys = new (ulong Key, int Index)[count];
        for (var i = 0; i < count; i++)
        {
            keys[i] = (stream.Bits((uint)epoch, (uint)i, 0, 0), i);
        }

        Array.Sort(keys);
        return Array.ConvertAll(keys, key => key.Index);
    }

    /// <summary>Returns the first row whose sum reaches a random point, which is above 0. So a row with the weight 0 is never drawn.</summary>
    private int DrawWeighted(int step, int sample)
    {
        var bits = new PhiloxStream(seed, StreamPurpose.BalancedDraw).Bits((uint)step, (uint)sample, 0, 0);
        var point = PhiloxStream.ToUniform(bits) * _sums[^1];
        return ~Array.BinarySearch(_sums, point, Comparer<double>.Create((sum, wanted) => sum < wanted ? -1 : 1));
    }
}
