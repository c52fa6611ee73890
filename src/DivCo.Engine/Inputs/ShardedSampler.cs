using DivCo.Engine.RandomNumbers;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Inputs;

/// <summary>
/// Selects the images of each training step. Each epoch (pass over the data set) has a new random order, and leaves out the last batch if it's
/// incomplete. The selection depends only on the arguments, so all workers select the same images without communicating.
/// </summary>
/// <param name="seed">Seed of the trial.</param>
/// <param name="count">Number of images in the data set.</param>
/// <param name="batchSize">Number of images in a step, over all shards.</param>
/// <exception cref="TrainingConfigException">The data set has fewer images than one batch.</exception>
public sealed class ShardedSampler(ulong seed, int count, int batchSize)
{
    private readonly int _stepsPerEpoch =
        batchSize <= count
            ? count / batchSize
            : throw new TrainingConfigException(
                $"trial.batch_size: {batchSize} is more than the {count} images of the data set; lower it."
            );

    private readonly Lock _gate = new();
    private int _epoch = -1;
    private int[] _order = [];

    /// <summary>
    /// The images of each class, to draw all classes equally often. Each image is then an independent draw of a class and of one of its images, as with
    /// PyTorch's WeightedRandomSampler. Null for epochs.
    /// </summary>
    public int[][]? Classes { get; init; }

    public int StepsPerEpoch => _stepsPerEpoch;

    /// <summary>Returns the indices of the images of one step, in batch order. Thread-safe.</summary>
    public ReadOnlySpan<int> Batch(int step)
    {
        if (Classes is not null)
        {
            return Enumerable.Range(0, batchSize).Select(sample => Draw(Draw(Classes, sample, 0), sample, 1)).ToArray();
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
                new PhiloxSequence(seed, StreamPurpose.BalancedDraw).Bits((uint)step, (uint)sample, 0, element)
                    % (ulong)choices.Length
            ];
    }

    /// <summary>Returns the image indices 0 to <paramref name="count"/> - 1 in the random order of one epoch.</summary>
    public static int[] Order(ulong seed, int epoch, int count)
    {
        var stream = new PhiloxSequence(seed, StreamPurpose.EpochOrder);
        var keys = new (ulong Key, int Index)[count];
        for (var i = 0; i < count; i++)
        {
            keys[i] = (stream.Bits((uint)epoch, (uint)i, 0, 0), i);
        }

        Array.Sort(keys);
        return Array.ConvertAll(keys, key => key.Index);
    }
}
