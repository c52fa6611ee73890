using DivCo.Platform;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// Generates the images of an evaluation, and computes the values that the metrics need. The work is split into calls. Any worker can run any call,
/// and always gets the same bits.
/// </summary>
internal sealed class GeneratedImages
{
    private readonly EvaluationNets _nets;
    private readonly ulong _seed;
    private readonly int[] _dimensions;
    private readonly double _hitDistance;
    private readonly bool _isReal;

    /// <param name="isReal">True if real images take the place of generated ones.</param>
    public GeneratedImages(
        EvaluationSettings settings,
        EvaluationNets nets,
        Comparison test,
        EvaluationPlan plan,
        bool isReal
    )
    {
        _nets = nets;
        _seed = settings.Seed;
        _dimensions = RealStatistics.DimensionsOf(settings, test);
        _hitDistance = test.Classes is Modes modes ? ModeCoverage.HitDistance(modes) : 0;
        _isReal = isReal;
        Test = test;
        Shape = EvaluationShape.Create(settings, nets, test, isReal);
        PairImages = plan.PairImages;
        ConditionImages = EvaluationCall.CountConditionImages(plan, Shape);
        Calls = EvaluationCall.CreateAll(plan, Shape, test.GetDirection);
    }

    public Comparison Test { get; }

    public EvaluationShape Shape { get; }

    /// <inheritdoc cref="EvaluationPlan.PairImages"/>
    public int PairImages { get; }

    /// <summary>Number of images of each pair condition, and of random pairs. The pairs come from the first <see cref="PairImages"/> images.</summary>
    public int ConditionImages { get; }

    /// <summary>All calls, in the order in which their results are needed.</summary>
    public IReadOnlyList<EvaluationCall> Calls { get; }

    public int GetDirection(EvaluationCall call) => Test.GetDirection(call.Chunks[0].Condition);

    /// <summary>Returns the result of each call. The calls run as their results are taken.</summary>
    public IEnumerable<byte[]> ComputeAll(Sampler sampler, BatchRunner runner) =>
        runner.Run(_isReal ? "analysing images" : "generating images", Calls.Count, call =>
            Calls[(int)call].Compute(this, sampler)
        );

    /// <summary>Generates images and computes the values that are compared with those of real images.</summary>
    public ImageValues Compute(EvaluationCall call, Sampler sampler)
    {
        var draws = call.Chunks.SelectMany(ListDraws).ToList();
        List<float> features = [];
        List<float> pixels = [];
        List<int> modes = [];
        foreach (var batch in Generate(call, draws, sampler).Zip(draws).Chunk(Test.CountBatch(EvaluationPlan.Rows)))
        {
            var images = Array.ConvertAll(batch, sample => sample.First);
            features.AddRange(_nets.Features is { } net ? _nets.Compute(net, images) : []);
            pixels.AddRange(images.SelectMany(image => _dimensions.Select(dimension => image[dimension])));
            modes.AddRange(
                Shape.HasModes ? batch.Select(sample => FindMode(sample.First, sample.Second.Condition)) : []
            );
        }

        return new([.. features], [.. pixels], [.. modes]);
    }

    /// <summary>Generates images of one condition, and compares them with each other and with the correct images for the condition.</summary>
    public ConditionValues ComputePairs(EvaluationCall call, Sampler sampler)
    {
        // Without random numbers, one image stands for all.
        var chunk = call.Chunks[0];
        var draws = ListDraws(chunk).Take(sampler.IsRandom ? chunk.Rows : 1);
        var condition = chunk.Condition;
        var target = Shape.HasErrors ? Test.ReadReal(DataRow.Target, [Test.GetRow(condition)]).Single() : [];
        List<float[]> vectors = [];
        List<double> errors = [];
        List<int> greys = [];
        foreach (var images in Generate(call, draws, sampler).Chunk(Test.CountBatch(EvaluationPlan.Rows)))
        {
            if (Shape.HasDistances && vectors.Count < PairImages)
            {
                var net = _nets.Perceptual!;
                vectors.AddRange(_nets.Compute(net, [.. images.Take(PairImages - vectors.Count)]).Chunk(net.Length));
            }

            errors.AddRange(Shape.HasErrors ? images.Select(image => PixelDistance.MeanAbsolute(image, target)) : []);
            greys.AddRange(Shape.HasGreys ? images.Select(FindGrey) : []);
        }

        return new(MeasureDistances(Repeat(vectors), condition), Repeat(errors), Repeat(greys));

        int FindGrey(float[] image) => ModeCoverage.GreyOf(image, condition, Test.Fills!) ?? -1;

        T[] Repeat<T>(List<T> values) => values is [var only] ? [.. Enumerable.Repeat(only, chunk.Rows)] : [.. values];
    }

    private IEnumerable<Draw> ListDraws(SampleChunk chunk)
    {
        var draw = Test.CreateDraw(chunk.Condition, chunk.First);
        return Enumerable.Range(chunk.First, chunk.Rows).Select(number => draw with { Number = number });
    }

    private IEnumerable<float[]> Generate(EvaluationCall call, IEnumerable<Draw> draws, Sampler sampler)
    {
        var name = Test.Names[GetDirection(call)];
        return sampler.Sample(draws, new(_seed, [name])).Select(sample => sample[name].Values);
    }

    private int FindMode(float[] image, int condition) =>
        (condition * Modes.ModesPerClass) + ModeCoverage.ModeOf(image, condition, (Modes)Test.Classes!, _hitDistance)
        ?? -1;

    /// <summary>Returns the perceptual distances between the images of random pairs: the squared distances between their vectors.</summary>
    private double[] MeasureDistances(float[][] vectors, int condition)
    {
        if (vectors.Length == 0)
        {
            return [];
        }

        var pairs = RandomPairs.Draw(PairImages, ConditionImages, _seed, condition);
        return [.. pairs.Select(pair => PixelDistance.SumSquares(vectors[pair.One], vectors[pair.Other]))];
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
