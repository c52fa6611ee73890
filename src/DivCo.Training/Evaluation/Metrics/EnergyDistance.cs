using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Export;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// Distance between the samples of a checkpoint and training images, pixel by pixel (energy distance; Székely and Rizzo, 2013). It needs no test
/// images and no network, and takes milliseconds. If the distance is around 0, samples are as close to real images as real images are to each other.
/// If it's above 1, the samples are broken. Samples that are too similar to each other also increase the distance.
/// </summary>
/// <remarks>
/// If the data set has image pairs, each input has only one target, so the input's samples are compared with this target alone. The result is the
/// energy score (Gneiting and Raftery, 2007), whose best value isn't known.
/// </remarks>
internal sealed class EnergyDistance
{
    /// <summary>Maximum number of training images that samples are compared with.</summary>
    private const int RealCount = 100;

    /// <summary>Maximum width and height in pixels. Larger images are averaged down to this size.</summary>
    private const int LargestSize = 32;

    private readonly int _channels;
    private readonly ImageSize _size;
    private readonly List<Comparison> _comparisons;

    private EnergyDistance(Dataset training, List<Comparison> comparisons) =>
        (_channels, _size, _comparisons) = (
            training.Channels,
            FixedSamples.SizeOf(training.Channels, training.ImageSize),
            comparisons
        );

    /// <summary>Reads the training images with which a task's samples will be compared. The same data set always gives the same images.</summary>
    /// <param name="conditions">Conditions of the samples, in order.</param>
    public static EnergyDistance For(Dataset training, IReadOnlyList<int> conditions) =>
        new(
            training,
            training switch
            {
                LabelledImages labelled => OfClasses(labelled, conditions),
                ImagePairs pairs => OfPairs(pairs, conditions),
                _ => OfDomains(training, conditions),
            }
        );

    /// <summary>Returns the distance of the samples from the training images. NaN if a pixel is NaN.</summary>
    /// <param name="samples">Images from <see cref="FixedSamples.Generate"/>.</param>
    public double Compute(ReadOnlySpan<float> samples)
    {
        var length = _channels * _size.Pixels;
        var images = new float[samples.Length / length][];
        for (var i = 0; i < images.Length; i++)
        {
            images[i] = Shrink(samples.Slice(i * length, length), _size);
        }

        var (distance, spread) = (0.0, 0.0);
        foreach (var comparison in _comparisons)
        {
            distance += comparison.DistanceOf(images);
            spread += comparison.Spread;
        }

        // If all real images are equal, there is no spread to divide by.
        return spread > 0 ? distance / spread : distance;
    }

    private static float[] Shrink(ReadOnlySpan<float> image, ImageSize size) =>
        AreaResize.Apply(image, size, new(Math.Min(size.Height, LargestSize), Math.Min(size.Width, LargestSize)));

    /// <summary>Compares the samples of each class with training images of that class.</summary>
    private static List<Comparison> OfClasses(LabelledImages images, IReadOnlyList<int> conditions)
    {
        return
        [
            .. from row in Enumerable.Range(0, conditions.Count)
            let indices = images.FindImages(conditions[row], least: 10)
            where indices.Length > 0
            let real = Read(images, indices.Length, (index, chw) => images.CopyImage(indices[index], chw))
            let spread = MeanDistance(real)
            select new Comparison([row], real, spread, spread),
        ];
    }

    /// <summary>
    /// Compares the samples of each input with its target. The result is later divided by the mean distance between targets of different inputs.
    /// </summary>
    private static List<Comparison> OfPairs(ImagePairs pairs, IReadOnlyList<int> conditions)
    {
        var targets = RealImages.Create(pairs);
        var spread = MeanDistance(Read(pairs, pairs.Count, targets.Copy));
        return
        [
            .. conditions.Select(
                (condition, row) =>
                    new Comparison(
                        [row],
                        Read(pairs, count: 1, (_, chw) => targets.Copy(condition, chw)),
                        OwnDistance: 0,
                        spread
                    )
            ),
        ];
    }

    /// <summary>Compares all translations into a domain with training images of that domain.</summary>
    private static List<Comparison> OfDomains(Dataset domains, IReadOnlyList<int> conditions)
    {
        var rows = Enumerable.Range(0, conditions.Count).ToLookup(row => RealImages.TargetOf(domains, conditions[row]));
        return
        [
            .. from target in RealImages.Targets(domains).Select((real, number) => (Real: real, Rows: rows[number]))
            where target.Rows.Any()
            let real = Read(domains, target.Real.Count, target.Real.Copy)
            let spread = MeanDistance(real)
            select new Comparison([.. target.Rows], real, spread, spread),
        ];
    }

    /// <summary>Reads randomly chosen images. The seed is fixed, so the choice is always the same.</summary>
    private static float[][] Read(Dataset dataset, int count, CopyImage copy)
    {
        // Scale in the same two steps as the samples, so that both are equally blurred.
        var (image, size) = (new float[dataset.ImageLength], FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize));
        return
        [
            .. RealImages
                .Choose(count, RealCount, seed: 0)
                .Select(index =>
                {
                    copy(index, image);
                    return Shrink(AreaResize.Apply(image, dataset.ImageSize, size), size);
                }),
        ];
    }

    /// <summary>Returns the mean distance between two different images. 0 if there is only one.</summary>
    private static double MeanDistance(float[][] images)
    {
        var (sum, pairs) = (0.0, 0);
        for (var one = 1; one < images.Length; one++)
        {
            foreach (var distance in PixelDistance.RootMeanSquares(images[one], images.AsSpan(0, one)))
            {
                sum += distance;
                pairs++;
            }
        }

        return pairs > 0 ? sum / pairs : 0;
    }

    private delegate void CopyImage(int index, Span<float> chw);

    /// <summary>Samples that are compared with the same real images.</summary>
    /// <param name="Rows">Rows of these samples in the sample picture, which has one row for each condition.</param>
    /// <param name="OwnDistance">
    /// Mean distance between the real images, which is subtracted in the energy distance. 0 if there is only one image.
    /// </param>
    /// <param name="Spread">Mean distance between real images, by which the energy distance is divided.</param>
    private sealed record Comparison(int[] Rows, float[][] Real, double OwnDistance, double Spread)
    {
        public double DistanceOf(float[][] samples)
        {
            var (toReal, between, pairs) = (0.0, 0.0, 0);
            int[] own =
            [
                .. Rows.SelectMany(row => Enumerable.Range(row * FixedSamples.PerCondition, FixedSamples.PerCondition)),
            ];
            for (var i = 0; i < own.Length; i++)
            {
                foreach (var distance in PixelDistance.RootMeanSquares(samples[own[i]], Real))
                {
                    toReal += distance;
                }

                for (var j = 0; j < i; j++)
                {
                    // Skip two translations of the same image. They share its content, so they aren't independent samples of the domain.
                    if (Rows.Length == 1 || own[i] / FixedSamples.PerCondition != own[j] / FixedSamples.PerCondition)
                    {
                        between += PixelDistance.RootMeanSquare(samples[own[i]], samples[own[j]]);
                        pairs++;
                    }
                }
            }

            return (2 * toReal / (own.Length * Real.Length)) - (between / pairs) - OwnDistance;
        }
    }
}
