using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>Copies an image that is evaluated instead of a generated one.</summary>
/// <param name="condition">Condition of the replaced image, in the test split.</param>
/// <param name="number">Index of the replaced image's latent, among all latents of the condition.</param>
internal delegate void StandIn(int condition, int number, Span<float> chw);

/// <summary>Real images of a data set: all labelled images, the targets of pairs, or the images of one or both domains.</summary>
internal abstract class RealImages
{
    public abstract int Count { get; }

    /// <param name="chw">Receives channels, then rows, then columns, in [-1, 1].</param>
    public abstract void Copy(int index, Span<float> chw);

    public static RealImages Create(Dataset dataset) =>
        dataset switch
        {
            LabelledImages labelled => new Labelled(labelled),
            ImagePairs pairs => new PairTargets(pairs),
            ImageDomains domains => new Domains(domains),
            _ => throw new ArgumentException($"{dataset.Name} is of no known kind", nameof(dataset)),
        };

    /// <summary>
    /// Returns the real images with which generated images are compared. If the data set has two domains, the result has two entries: the images of B
    /// for translations of A, and the images of A for translations of B. Otherwise, it has one entry.
    /// </summary>
    public static IReadOnlyList<RealImages> Targets(Dataset dataset) =>
        dataset is ImageDomains domains ? [new DomainB(domains), new DomainA(domains)] : [Create(dataset)];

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

    private sealed class Labelled(LabelledImages images) : RealImages
    {
        public override int Count => images.Count;

        public override void Copy(int index, Span<float> chw) => images.CopyImage(index, chw);
    }

    private sealed class PairTargets(ImagePairs pairs) : RealImages
    {
        public override int Count => pairs.Count;

        public override void Copy(int index, Span<float> chw) =>
            pairs.CopyPair(index, Augmentation.None, new float[pairs.InputLength], chw);
    }

    private sealed class DomainA(ImageDomains domains) : RealImages
    {
        public override int Count => domains.CountA;

        public override void Copy(int index, Span<float> chw) => domains.CopyA(index, Augmentation.None, chw);
    }

    private sealed class DomainB(ImageDomains domains) : RealImages
    {
        public override int Count => domains.CountB;

        public override void Copy(int index, Span<float> chw) => domains.CopyB(index, Augmentation.None, chw);
    }

    private sealed class Domains(ImageDomains domains) : RealImages
    {
        public override int Count => domains.CountA + domains.CountB;

        public override void Copy(int index, Span<float> chw)
        {
            if (index < domains.CountA)
            {
                domains.CopyA(index, Augmentation.None, chw);
            }
            else
            {
                domains.CopyB(index - domains.CountA, Augmentation.None, chw);
            }
        }
    }
}
