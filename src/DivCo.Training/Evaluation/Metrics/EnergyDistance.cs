using System.Numerics.Tensors;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Export;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// Distance between the samples of a checkpoint and training images, by the whitened features of the <see cref="FixedFilters"/> (energy distance;
/// Székely and Rizzo, 2013). It needs no test images, and runs on the CPU. If the distance is around 0, samples are as close to real images as real images are to
/// each other. If it's above 1, the samples are broken. Samples that are too similar to each other also increase the distance.
/// </summary>
/// <remarks>
/// If the data set has image pairs, each input has only one target, so the input's samples are compared with this target alone. The result is the
/// energy score (Gneiting and Raftery, 2007), whose best value isn't known.
/// </remarks>
internal sealed class EnergyDistance : IDisposable
{
    /// <summary>Maximum number of training images that samples are compared with.</summary>
    private const int RealCount = 100;

    private const int Latents = FixedSamples.PerCondition;

    private readonly Dataset _training;
    private readonly BatchRunner _runner;
    private readonly FixedFilters _filters;
    private readonly Whitening _whitening;
    private readonly List<Comparison> _comparisons;

    /// <summary>Analyses the training images with which a task's samples will be compared. The same data set always gives the same images.</summary>
    /// <param name="conditions">Conditions of the samples, in order.</param>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    public EnergyDistance(Dataset training, IReadOnlyList<int> conditions, CancellationToken abort)
    {
        (_training, _runner) = (training, new BatchRunner(1, abort));

        // Whitening would give the differences between regions so much weight that slight blur is lost in them.
        _filters = new FixedFilters(training.Channels, training.ImageSize, ComputeDevice.Cpu, regions: 1);
        var groups = training switch
        {
            LabelledImages labelled => OfClasses(labelled, conditions),
            ImagePairs pairs => OfPairs(pairs, conditions),
            _ => OfDomains(training, conditions),
        };
        _whitening = new Whitening(
            [.. groups.Select(one => one.Kind).Distinct().SelectMany(kind => kind)],
            _filters.Length
        );
        _comparisons =
        [
            .. from one in groups
            let real = _whitening.Apply(one.Real)
            select new Comparison(one.Rows, real, MeanDistance(real), MeanDistance(_whitening.Apply(one.Kind))),
        ];
    }

    /// <summary>Returns the features of images, [images, F].</summary>
    /// <param name="images">[images, C, H, W], in the size of the data set.</param>
    public float[] Describe(float[] images)
    {
        var length = _training.ImageLength;
        var all = new RealImages(images.Length / length, (i, chw) => images.AsSpan(i * length, length).CopyTo(chw));
        return Describe(all, [.. Enumerable.Range(0, all.Count)]);
    }

    /// <summary>
    /// Returns the distance of the samples from the training images. NaN if a pixel is NaN. Its error says how much it would change with other
    /// latents. The jackknife estimates that from the distances without one of the 16 latents.
    /// </summary>
    /// <param name="features">[conditions, 16, F], from <see cref="Describe(float[])"/>.</param>
    public Estimate Compute(float[] features)
    {
        var samples = _whitening.Apply([.. features.Chunk(_filters.Length)]);
        var distances = _comparisons.ConvertAll(comparison => comparison.Measure(samples));

        // If all real images are equal, there is no spread to divide by.
        var spread = _comparisons.Sum(comparison => comparison.Spread) is > 0 and var sum ? sum : 1;
        double[] partial = [.. Enumerable.Range(0, Latents).Select(Without)];
        return new Estimate(Without(latent: -1), Estimate.Average(partial).Error * (Latents - 1));

        double Without(int latent) => distances.Sum(distance => distance(latent)) / spread;
    }

    public void Dispose() => _filters.Dispose();

    /// <summary>Returns the mean distance between two different images. 0 if there is only one.</summary>
    private static double MeanDistance(float[][] images) =>
        images.SelectMany((one, i) => images.Take(i).Select(other => Distance(one, other))).DefaultIfEmpty().Average();

    private static double Distance(float[] one, float[] other) => TensorPrimitives.Distance(one, other);

    /// <summary>Compares the samples of each class with training images of that class.</summary>
    private List<Group> OfClasses(LabelledImages images, IReadOnlyList<int> conditions) =>
        [
            .. from row in Enumerable.Range(0, conditions.Count)
            let indices = images.FindImages(conditions[row], least: 10)
            where indices.Length > 0
            let real = Read(new(indices.Length, (index, chw) => images.CopyImage(indices[index], chw)))
            select new Group([row], real, real),
        ];

    /// <summary>
    /// Compares the samples of each input with its target. The result is later divided by the mean distance between targets of different inputs.
    /// </summary>
    private List<Group> OfPairs(ImagePairs pairs, IReadOnlyList<int> conditions)
    {
        var targets = RealImages.Targets(pairs)[0];
        var all = Read(targets);
        return [.. conditions.Select((condition, row) => new Group([row], [Describe(targets, [condition])], all))];
    }

    /// <summary>Compares all translations into a domain with training images of that domain.</summary>
    private List<Group> OfDomains(Dataset domains, IReadOnlyList<int> conditions)
    {
        var rows = Enumerable.Range(0, conditions.Count).ToLookup(row => RealImages.TargetOf(domains, conditions[row]));
        return
        [
            .. from target in RealImages.Targets(domains).Select((real, number) => (Real: real, Rows: rows[number]))
            where target.Rows.Any()
            let real = Read(target.Real)
            select new Group([.. target.Rows], real, real),
        ];
    }

    /// <summary>Returns the features of randomly chosen images. The seed is fixed, so the choice is always the same.</summary>
    private float[][] Read(RealImages images) =>
        [.. Describe(images, RealImages.Choose(images.Count, RealCount, seed: 0)).Chunk(_filters.Length)];

    private float[] Describe(RealImages images, int[] indices) =>
        images.Describe(indices, _training, _filters, ComputeDevice.Cpu, _runner);

    /// <summary>Samples that are compared with the same real images.</summary>
    /// <param name="Rows">Rows of these samples in the sample picture, which has one row for each condition.</param>
    /// <param name="Kind">Real images that show how much such images vary.</param>
    private sealed record Group(int[] Rows, float[][] Real, float[][] Kind);

    /// <summary>A <see cref="Group"/> with whitened features.</summary>
    /// <param name="OwnDistance">
    /// Mean distance between the real images, which is subtracted in the energy distance. 0 if there is only one image.
    /// </param>
    /// <param name="Spread">Mean distance between the images of the kind, by which the energy distance is divided.</param>
    private sealed record Comparison(int[] Rows, float[][] Real, double OwnDistance, double Spread)
    {
        /// <summary>Returns a function that gives the distance without the samples of one latent.</summary>
        public Func<int, double> Measure(float[][] samples)
        {
            int[] own = [.. Rows.SelectMany(row => Enumerable.Range(row * Latents, Latents))];
            var toReal = own.Select(i => (Latent: i % Latents, Value: Real.Average(real => Distance(samples[i], real))))
                .ToList();

            // Skip two translations of the same image. They share its content, so they aren't independent samples of the domain.
            var between = (
                from i in own
                from j in own
                where j < i && (Rows.Length == 1 || i / Latents != j / Latents)
                select (One: i % Latents, Other: j % Latents, Value: Distance(samples[i], samples[j]))
            ).ToList();
            return latent =>
                (2 * toReal.Where(sample => sample.Latent != latent).Average(sample => sample.Value))
                - between.Where(pair => pair.One != latent && pair.Other != latent).Average(pair => pair.Value)
                - OwnDistance;
        }
    }
}
