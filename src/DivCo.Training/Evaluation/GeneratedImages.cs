using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Generates the images of an evaluation, and computes the values that the metrics need. The work is split into calls. Any worker can run any call,
/// and always gets the same bits.
/// </summary>
/// <param name="task">Task with the conditions of the test split.</param>
/// <param name="standIn">Supplies other images to evaluate instead of generated ones. Null to generate images with the task.</param>
/// <param name="isReal">True if <paramref name="standIn"/> supplies real images.</param>
internal sealed class GeneratedImages(
    GanTask task,
    EvaluationSettings settings,
    EvaluationNets nets,
    Dataset test,
    StandIn? standIn = null,
    bool isReal = false
)
{
    private readonly PhiloxStream _latents = new(settings.Seed, StreamPurpose.EvaluationLatent);
    private readonly int[] _dimensions = RealStatistics.DimensionsOf(settings, test);
    private readonly double _hitDistance = test is Modes modes ? ModeCoverage.HitDistance(modes) : 0;

    public int Conditions => task.Conditions;

    public EvaluationShape Shape { get; } = EvaluationShape.Create(settings, nets, test, isReal);

    /// <summary>All calls, in the order in which their results are needed.</summary>
    public IReadOnlyList<EvaluationCall> Calls { get; } =
        EvaluationCall.CreateAll(
            EvaluationPlan.Create(test, task.Conditions, settings.Samples, settings.Seed),
            EvaluationShape.Create(settings, nets, test, isReal)
        );

    /// <summary>Returns the index in <see cref="RealImages.Targets"/> of the real images with which the call's images are compared.</summary>
    public int TargetOf(EvaluationCall call) => RealImages.TargetOf(test, call.Chunk.Condition);

    /// <summary>Returns the result of each call. The calls run as their results are taken.</summary>
    public IEnumerable<byte[]> ComputeAll(BatchRunner runner) =>
        runner.Run(isReal ? "analysing real images" : "generating images", Calls.Count, call =>
            Calls[(int)call].Compute(this)
        );

    /// <summary>Generates images and computes the values that are compared with those of real images.</summary>
    public ImageValues Compute(SampleChunk chunk)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var (images, found) = task.Device.Evaluate(() =>
        {
            var generated = Generate(chunk);
            return (generated, nets.Features?.Features(generated));
        });
        var features = found is null ? [] : ComputeDevice.Read<float>(found);
        var pixels = ComputeDevice.Read<float>(images);
        return new ImageValues(
            features,
            Project(pixels, chunk.Rows),
            Shape.HasModes ? Hits(pixels, chunk, (Modes)test) : []
        );
    }

    /// <summary>Generates images of one condition, and compares them with each other and with the correct images for the condition.</summary>
    public ConditionValues ComputePairs(int condition)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var (images, vectors) = task.Device.Evaluate(() =>
        {
            var generated = Generate(new SampleChunk(condition, 0, EvaluationPlan.PairImages));
            return (generated, nets.Perceptual?.Embed(generated));
        });
        double[] distances = vectors is null ? [] : Distances(vectors, condition);
        if (!Shape.HasErrors && !Shape.HasGreys)
        {
            return new ConditionValues(distances, [], []);
        }

        var pairs = (ImagePairs)test;
        var (pixels, target) = (ComputeDevice.Read<float>(images), new float[test.ImageLength]);
        pairs.CopyPair(condition, Augmentation.None, new float[pairs.InputLength], target);
        return new ConditionValues(
            distances,
            Shape.HasErrors ? OfEach(image => PixelDistance.MeanAbsolute(image, target)) : [],
            Shape.HasGreys ? OfEach(image => ModeCoverage.GreyOf(image, condition, (Fills)test) ?? -1) : []
        );

        T[] OfEach<T>(Func<float[], T> figure) => [.. pixels.Chunk(test.ImageLength).Select(figure)];
    }

    /// <summary>Returns the perceptual distances between the images of random pairs.</summary>
    private double[] Distances(Tensor vectors, int condition)
    {
        var pairs = RandomPairs.Draw(EvaluationPlan.PairImages, EvaluationPlan.PairImages, settings.Seed, condition);
        var (one, other) = (Rows(pairs.Select(pair => pair.One)), Rows(pairs.Select(pair => pair.Other)));
        return PerceptualDistance.Compute(vectors.index_select(0, one), vectors.index_select(0, other));
    }

    private Tensor Rows(IEnumerable<int> rows) =>
        task.Device.From<long>([.. rows.Select(row => (long)row)], EvaluationPlan.PairImages);

    private Tensor Generate(SampleChunk chunk)
    {
        if (standIn is not null)
        {
            var images = new HostTensor<float>([chunk.Rows, .. test.ImageSize.Shape(test.Channels)]);
            for (var i = 0; i < chunk.Rows; i++)
            {
                standIn(chunk.Condition, chunk.First + i, images.Values.Slice(i * test.ImageLength, test.ImageLength));
            }

            return task.Device.Upload(images);
        }

        var latents = new HostTensor<float>(chunk.Rows, task.LatentDim);
        for (var i = 0; i < chunk.Rows; i++)
        {
            LatentAugmentation.DrawNormals(
                _latents,
                time: 1,
                chunk.Condition,
                chunk.First + i,
                latents.Values.Slice(i * task.LatentDim, task.LatentDim)
            );
        }

        return task.Generate(task.State, chunk.Condition, latents.Tensor).contiguous();
    }

    private float[] Project(ReadOnlySpan<float> images, int rows)
    {
        var length = images.Length / rows;
        var projected = new float[rows * _dimensions.Length];
        for (var i = 0; i < rows && projected.Length > 0; i++)
        {
            SampleBins.Project(
                images.Slice(i * length, length),
                _dimensions,
                projected.AsSpan(i * _dimensions.Length, _dimensions.Length)
            );
        }

        return projected;
    }

    private int[] Hits(ReadOnlySpan<float> images, SampleChunk chunk, Modes modes)
    {
        var hits = new int[chunk.Rows];
        for (var i = 0; i < hits.Length; i++)
        {
            var mode = ModeCoverage.ModeOf(
                images.Slice(i * modes.ImageLength, modes.ImageLength),
                chunk.Condition,
                modes,
                _hitDistance
            );
            hits[i] = mode is { } hit ? (chunk.Condition * Modes.ModesPerClass) + hit : -1;
        }

        return hits;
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
