using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Generates the images of an evaluation, and computes the values that the metrics need. The work is split into calls. Any worker can run any call,
/// and always gets the same bits.
/// </summary>
/// <param name="generate">Returns the images of a batch, [rows, C, H, W].</param>
/// <param name="isReal">True if the images are real ones.</param>
internal sealed class GeneratedImages(
    EvaluationSettings settings,
    EvaluationNets nets,
    Dataset test,
    EvaluationPlan plan,
    Func<SampleChunk, Tensor> generate,
    bool isReal
)
{
    private readonly int[] _dimensions = RealStatistics.DimensionsOf(settings, test);
    private readonly double _hitDistance = test is Modes modes ? ModeCoverage.HitDistance(modes) : 0;

    public Dataset Test => test;

    public EvaluationShape Shape { get; } = EvaluationShape.Create(settings, nets, test, isReal);

    /// <summary>All calls, in the order in which their results are needed.</summary>
    public IReadOnlyList<EvaluationCall> Calls { get; } =
        EvaluationCall.CreateAll(plan, EvaluationShape.Create(settings, nets, test, isReal));

    /// <summary>Prepares the evaluation of a generator.</summary>
    /// <param name="task">Task with the conditions of <paramref name="test"/>.</param>
    public static GeneratedImages Create(GanTask task, EvaluationSettings settings, EvaluationNets nets, Dataset test)
    {
        var stream = new PhiloxStream(settings.Seed, StreamPurpose.EvaluationLatent);
        var plan = EvaluationPlan.Create(test, task.Conditions, settings.Samples, settings.Seed);
        return new GeneratedImages(settings, nets, test, plan, Generate, isReal: false);

        Tensor Generate(SampleChunk chunk)
        {
            var latents = new HostTensor<float>(chunk.Rows, task.LatentDim);
            for (var i = 0; i < chunk.Rows; i++)
            {
                var latent = latents.Values.Slice(i * task.LatentDim, task.LatentDim);
                LatentAugmentation.DrawNormals(stream, time: 1, chunk.Condition, chunk.First + i, latent);
            }

            return task.Generate(task.State, chunk.Condition, latents.Tensor).contiguous();
        }
    }

    /// <summary>Returns the index in <see cref="RealImages.Targets"/> of the real images with which the call's images are compared.</summary>
    public int TargetOf(EvaluationCall call) => RealImages.TargetOf(test, call.Chunk.Condition);

    /// <summary>Returns the result of each call. The calls run as their results are taken.</summary>
    public IEnumerable<byte[]> ComputeAll(BatchRunner runner) =>
        runner.Run(isReal ? "analysing images" : "generating images", Calls.Count, call =>
            Calls[(int)call].Compute(this)
        );

    /// <summary>Generates images and computes the values that are compared with those of real images.</summary>
    public ImageValues Compute(SampleChunk chunk)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var images = ComputeDevice.Read<float>(nets.Device.Evaluate(() => generate(chunk)));
        var features = nets.Features?.ComputeFeatures(images) ?? [];
        var pixels = images.Chunk(test.ImageLength);
        return new ImageValues(
            features,
            [.. pixels.SelectMany(image => _dimensions.Select(dimension => image[dimension]))],
            Shape.HasModes ? [.. pixels.Select(FindMode)] : []
        );

        int FindMode(float[] image) =>
            (chunk.Condition * Modes.ModesPerClass)
                + ModeCoverage.ModeOf(image, chunk.Condition, (Modes)test, _hitDistance)
            ?? -1;
    }

    /// <summary>Generates images of one condition, and compares them with each other and with the correct images for the condition.</summary>
    public ConditionValues ComputePairs(int condition)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var chunk = new SampleChunk(condition, 0, EvaluationPlan.PairImages);
        var pixels = ComputeDevice.Read<float>(nets.Device.Evaluate(() => generate(chunk)));
        double[] distances = nets.Perceptual is { } net ? Distances(net, pixels, condition) : [];
        if (!Shape.HasErrors && !Shape.HasGreys)
        {
            return new ConditionValues(distances, [], []);
        }

        var pairs = (ImagePairs)test;
        var target = new float[test.ImageLength];
        pairs.CopyPair(condition, Augmentation.None, new float[pairs.InputLength], target);
        return new ConditionValues(
            distances,
            Shape.HasErrors ? OfEach(image => PixelDistance.MeanAbsolute(image, target)) : [],
            Shape.HasGreys ? OfEach(image => ModeCoverage.GreyOf(image, condition, (Fills)test) ?? -1) : []
        );

        T[] OfEach<T>(Func<float[], T> figure) => [.. pixels.Chunk(test.ImageLength).Select(figure)];
    }

    /// <summary>Returns the perceptual distances between the images of random pairs: the squared distances between their vectors.</summary>
    private double[] Distances(IFeatureNet net, float[] images, int condition)
    {
        var vectors = net.ComputeFeatures(images).Chunk(net.Length).ToList();
        var pairs = RandomPairs.Draw(EvaluationPlan.PairImages, EvaluationPlan.PairImages, settings.Seed, condition);
        return [.. pairs.Select(pair => SquareDistance(vectors[pair.One], vectors[pair.Other]))];

        static double SquareDistance(float[] one, float[] other) =>
            one.Zip(other, (a, b) => (double)a - b).Sum(difference => difference * difference);
    }
}

/// <summary>Values computed for the generated images of one call.</summary>
/// <param name="Features">[images, F]. Empty if no metric needs features.</param>
/// <param name="Pixels">[images, used pixels]. Empty if no metric needs the bins of NDB and JSD.</param>
/// <param name="ModeHits">
/// For the data set 'modes': the mode that each image shows, numbered over all classes, or -1 if it shows none. Empty for other data sets.
/// </param>
internal sealed record ImageValues(float[] Features, float[] Pixels, int[] ModeHits);

/// <summary>
/// Values computed for the images of one condition. An array is empty if no metric needs its values, or if the data set doesn't support them.
/// </summary>
/// <param name="Distances">Perceptual distances of random pairs of the images.</param>
/// <param name="Errors">Distance of each image from the target of the condition.</param>
/// <param name="Greys">Index of the known grey with which each shape is filled, or -1 if it's filled with something else.</param>
internal sealed record ConditionValues(double[] Distances, double[] Errors, int[] Greys);
