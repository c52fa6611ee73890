using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>Copies an image that is evaluated instead of a generated one.</summary>
/// <param name="condition">Condition of the replaced image, in the test split.</param>
/// <param name="number">Index of the replaced image's latent, among all latents of the condition.</param>
internal delegate void StandIn(int condition, int number, Span<float> chw);

/// <summary>Copies an image: channels, then rows, then columns, in [-1, 1].</summary>
internal delegate void CopyImage(int index, Span<float> chw);

/// <summary>Real images of a data set: all labelled images, the targets of pairs, or the images of one domain.</summary>
internal sealed record RealImages(int Count, CopyImage Copy)
{
    private const int ValuesPerBatch = 1 << 22;

    /// <summary>
    /// Returns the real images with which generated images are compared. If the data set has two domains, the result has two entries: the images of B
    /// for translations of A, and the images of A for translations of B. Otherwise, it has one entry.
    /// </summary>
    public static IReadOnlyList<RealImages> Targets(Dataset dataset) =>
        dataset switch
        {
            LabelledImages labelled => [new(labelled.Count, labelled.CopyImage)],
            ImagePairs pairs =>
            [
                new(pairs.Count, (index, chw) =>
                    pairs.CopyPair(index, Augmentation.None, new float[pairs.InputLength], chw)
                ),
            ],
            ImageDomains domains =>
            [
                new(domains.CountB, (index, chw) => domains.CopyB(index, Augmentation.None, chw)),
                new(domains.CountA, (index, chw) => domains.CopyA(index, Augmentation.None, chw)),
            ],
            _ => throw new ArgumentException($"{dataset.Name} is of no known kind", nameof(dataset)),
        };

    /// <summary>Returns images as a tensor, [indices, C, H, W].</summary>
    /// <param name="form">A data set with the images' size and channels.</param>
    public static Tensor Upload(ComputeDevice device, Dataset form, IReadOnlyList<int> indices, CopyImage copy)
    {
        var images = new HostTensor<float>([indices.Count, .. form.ImageSize.Shape(form.Channels)]);
        for (var i = 0; i < indices.Count; i++)
        {
            copy(indices[i], images.Values.Slice(i * form.ImageLength, form.ImageLength));
        }

        return device.Upload(images);
    }

    /// <summary>Returns the features of some of the images, [indices, F].</summary>
    /// <param name="form">A data set with the images' size and channels.</param>
    public float[] Describe(int[] indices, Dataset form, IFeatureNet net, BatchRunner runner)
    {
        var rows = Math.Clamp(ValuesPerBatch / form.ImageLength, 1, EvaluationPlan.Rows);
        var features = new float[indices.Length * net.Length];
        var batches = indices.Chunk(rows).ToList();
        foreach (var (batch, found) in runner.Run("analysing real images", batches.Count, Compute).Index())
        {
            found.CopyTo(features, batch * rows * net.Length);
        }

        return features;

        float[] Compute(long batch)
        {
            var images = new float[batches[(int)batch].Length * form.ImageLength];
            foreach (var (row, index) in batches[(int)batch].Index())
            {
                Copy(index, images.AsSpan(row * form.ImageLength, form.ImageLength));
            }

            return net.ComputeFeatures(images);
        }
    }

    /// <summary>Returns the index in <see cref="Targets"/> of the real images with which a condition's images are compared.</summary>
    public static int TargetOf(Dataset dataset, int condition) =>
        dataset is ImageDomains domains && condition >= domains.CountA ? 1 : 0;

    /// <summary>
    /// Returns <paramref name="wanted"/> random indices below <paramref name="count"/>, in ascending order. Returns all indices if
    /// <paramref name="count"/> isn't larger than <paramref name="wanted"/>. The choice is random, because evenly spaced indices could miss some
    /// classes.
    /// </summary>
    public static int[] Choose(int count, int wanted, ulong seed) =>
        wanted >= count
            ? [.. Enumerable.Range(0, count)]
            :
            [
                .. RandomOrder
                    .Shuffle(count, new PhiloxStream(seed, StreamPurpose.EvaluationDraw), sample: 0, time: 4)
                    .Take(wanted)
                    .Order(),
            ];

    /// <summary>
    /// Returns real images to evaluate in place of generated ones. A class gets its training images, and an outline of 'fills' gets its known
    /// fillings. For any other input, there is at most one correct image, but an evaluation needs several. So these inputs get targets of training
    /// pairs, or training images of the other domain.
    /// </summary>
    /// <param name="conditions">Number of conditions in the test split.</param>
    public static StandIn CreateStandIns(Dataset training, Dataset test, int conditions, ulong seed)
    {
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationDraw);
        if (test is Fills fills)
        {
            return RandomFillings(fills, stream);
        }

        return training is LabelledImages { Vectors: null } labelled
            ? ImagesOfClass(labelled, stream)
            : OtherTargets(training, test, conditions, stream);
    }

    /// <summary>
    /// Returns true if the images of <see cref="CreateStandIns"/> are correct for their conditions. Otherwise they come from other conditions, and
    /// metrics that compare the images of one condition mean nothing.
    /// </summary>
    public static bool StandInsFitConditions(Dataset test) => test is LabelledImages { Vectors: null } or Fills;

    /// <summary>Returns how many of an evaluation's images from <see cref="CreateStandIns"/> are equal to an earlier one.</summary>
    public static int CountRepeats(Dataset training, Dataset test, int conditions, int samples, ulong seed)
    {
        var copy = CreateStandIns(training, test, conditions, seed);
        var image = new float[test.ImageLength];
        var hashes = new HashSet<string>();
        foreach (var chunk in EvaluationPlan.Create(test, conditions, samples, seed).Chunks)
        {
            for (var i = 0; i < chunk.Rows; i++)
            {
                copy(chunk.Condition, chunk.First + i, image);
                hashes.Add(Convert.ToBase64String(SHA256.HashData(MemoryMarshal.AsBytes(image.AsSpan()))));
            }
        }

        return samples - hashes.Count;
    }

    private static StandIn RandomFillings(Fills fills, PhiloxStream stream) =>
        (condition, number, chw) =>
        {
            var grey = RandomOrder.Below(Fills.Greys, stream, (uint)condition, (uint)number, time: 5);
            fills.CopyFilling(condition, grey, chw);
        };

    private static StandIn ImagesOfClass(LabelledImages training, PhiloxStream stream)
    {
        var ofClass = ReverseOfChoose(training.Count, stream)
            .GroupBy(training.Label)
            .ToDictionary(images => images.Key, images => images.ToArray());
        return (condition, number, chw) =>
        {
            var images = ofClass[condition];
            training.CopyImage(images[number % images.Length], chw);
        };
    }

    private static StandIn OtherTargets(Dataset training, Dataset test, int conditions, PhiloxStream stream)
    {
        var targets = Targets(training);
        int[][] orders = [.. targets.Select(target => ReverseOfChoose(target.Count, stream))];
        int[] inputs = test is ImageDomains domains ? [domains.CountA, domains.CountB] : [conditions];
        return (condition, number, chw) =>
        {
            var direction = TargetOf(test, condition);
            var order = orders[direction];
            var position = (condition + ((long)number * inputs[direction])) % order.Length;
            targets[direction].Copy(order[position], chw);
        };
    }

    /// <summary>
    /// Returns all indices in random order. The images that <see cref="Choose"/> would select come last, because they already define the bins of NDB
    /// and JSD.
    /// </summary>
    private static int[] ReverseOfChoose(int count, PhiloxStream stream) =>
        [.. RandomOrder.Shuffle(count, stream, sample: 0, time: 4).Reverse()];
}
