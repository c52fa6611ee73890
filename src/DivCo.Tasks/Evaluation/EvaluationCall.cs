using System.Runtime.InteropServices;
using DivCo.Formats;
using DivCo.Tasks.Data;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>A unit of work in an evaluation. It generates a batch of images for one direction, and computes the values that the metrics need.</summary>
/// <param name="IsPairs">
/// True to compare the images of one condition with each other and with the correct images for it. False to compare images with real ones.
/// </param>
internal sealed record EvaluationCall(IReadOnlyList<SampleChunk> Chunks, bool IsPairs)
{
    /// <summary>Number of images.</summary>
    public int Rows => Chunks.Sum(chunk => chunk.Rows);

    /// <summary>Returns the calls that are needed for the requested metrics, in the order in which they run.</summary>
    /// <param name="getDirection">Returns the direction of a condition.</param>
    public static IReadOnlyList<EvaluationCall> CreateAll(
        EvaluationPlan plan,
        EvaluationShape shape,
        Func<int, int> getDirection
    )
    {
        var batches = plan
            .Chunks.Where(_ => shape.BytesPerImage > 0)
            .GroupBy(chunk => getDirection(chunk.Condition))
            .SelectMany(chunks => Pack(chunks, chunk => chunk.Rows, EvaluationPlan.Rows));
        List<EvaluationCall> calls = [.. batches.Select(chunks => new EvaluationCall(chunks, IsPairs: false))];
        var ofEach = CountConditionImages(plan, shape);
        foreach (var condition in plan.PairConditions.Where(_ => shape.BytesPerConditionImage > 0))
        {
            calls.Add(new([new(condition, First: 0, ofEach)], IsPairs: true));
        }

        return calls;
    }

    /// <summary>Returns the number of images for each of the plan's pair conditions. A search for the correct image needs more than a mean does.</summary>
    public static int CountConditionImages(EvaluationPlan plan, EvaluationShape shape) =>
        shape.HasErrors || shape.HasGreys ? Math.Max(plan.PairImages, EvaluationPlan.NearestOf) : plan.PairImages;

    /// <summary>Splits items into groups of at most <paramref name="most"/> images, and keeps their order. A larger item gets a group of its own.</summary>
    public static IEnumerable<IReadOnlyList<T>> Pack<T>(IEnumerable<T> items, Func<T, int> countImages, int most)
    {
        List<T> group = [];
        foreach (var item in items)
        {
            if (group.Count > 0 && group.Sum(countImages) + countImages(item) > most)
            {
                yield return group;
                group = [];
            }

            group.Add(item);
        }

        if (group.Count > 0)
        {
            yield return group;
        }
    }

    /// <summary>Returns the number of bytes in the call's result.</summary>
    public int Bytes(EvaluationShape shape) => Rows * (IsPairs ? shape.BytesPerConditionImage : shape.BytesPerImage);

    /// <summary>Runs the call and returns its result as bytes, which can be sent to other workers.</summary>
    public byte[] Compute(GeneratedImages images, Sampler sampler)
    {
        if (IsPairs)
        {
            var condition = images.ComputePairs(this, sampler);
            return
            [
                .. MemoryMarshal.AsBytes(condition.Distances.AsSpan()),
                .. MemoryMarshal.AsBytes(condition.Errors.AsSpan()),
                .. MemoryMarshal.AsBytes(condition.Greys.AsSpan()),
            ];
        }

        var figures = images.Compute(this, sampler);
        return
        [
            .. MemoryMarshal.AsBytes(figures.Features.AsSpan()),
            .. MemoryMarshal.AsBytes(figures.Pixels.AsSpan()),
            .. MemoryMarshal.AsBytes(figures.ModeHits.AsSpan()),
        ];
    }

    /// <summary>Decodes the values of one condition.</summary>
    public ConditionValues DecodePairs(ReadOnlySpan<byte> bytes, EvaluationShape shape)
    {
        var one = Rows * sizeof(double);
        var distances = shape.HasDistances ? one : 0;
        var errors = shape.HasErrors ? one : 0;
        return new ConditionValues(
            MemoryMarshal.Cast<byte, double>(bytes[..distances]).ToArray(),
            MemoryMarshal.Cast<byte, double>(bytes.Slice(distances, errors)).ToArray(),
            MemoryMarshal.Cast<byte, int>(bytes[(distances + errors)..]).ToArray()
        );
    }

    /// <summary>Decodes the values of images that are compared with real ones.</summary>
    public ImageValues DecodeImages(ReadOnlySpan<byte> bytes, EvaluationShape shape)
    {
        var features = Rows * shape.Features * sizeof(float);
        var pixels = Rows * shape.Pixels * sizeof(float);
        return new ImageValues(
            MemoryMarshal.Cast<byte, float>(bytes[..features]).ToArray(),
            MemoryMarshal.Cast<byte, float>(bytes.Slice(features, pixels)).ToArray(),
            MemoryMarshal.Cast<byte, int>(bytes[(features + pixels)..]).ToArray()
        );
    }
}

/// <summary>Selection of the values that are computed for each generated image.</summary>
/// <param name="Features">Number of features per image.</param>
/// <param name="Pixels">Number of pixels per image that are needed for the bins of NDB and JSD.</param>
/// <param name="HasModes">True to find out which mode each image shows. Only for the data set 'modes'.</param>
/// <param name="HasDistances">True to compute perceptual distances between images of the same condition.</param>
/// <param name="HasErrors">True to compute the distance of each image from the target of its condition.</param>
/// <param name="HasGreys">True to find out with which of the known greys each shape is filled. Only for the data set 'fills'.</param>
internal readonly record struct EvaluationShape(
    int Features,
    int Pixels,
    bool HasModes,
    bool HasDistances,
    bool HasErrors,
    bool HasGreys
)
{
    /// <summary>Number of bytes for an image that is compared with real ones.</summary>
    public int BytesPerImage => ((Features + Pixels) * sizeof(float)) + (HasModes ? sizeof(int) : 0);

    /// <summary>Number of bytes for an image that is compared with other images of its condition.</summary>
    public int BytesPerConditionImage =>
        (HasDistances ? sizeof(double) : 0) + (HasErrors ? sizeof(double) : 0) + (HasGreys ? sizeof(int) : 0);

    /// <summary>Selects the values that the requested metrics need.</summary>
    /// <param name="isReal">True if real images are evaluated instead of generated ones.</param>
    public static EvaluationShape Create(EvaluationSettings settings, EvaluationNets nets, Comparison test, bool isReal)
    {
        var fitsConditions = !isReal || RealImages.StandInsFitConditions(test);
        var wantsModes = settings.Wants(MetricNames.ModeCoverage, MetricNames.ModeHits);
        return new EvaluationShape(
            nets.Features?.Length ?? 0,
            RealStatistics.DimensionsOf(settings, test).Length,
            HasModes: wantsModes && test.Classes is Modes,
            HasDistances: nets.Perceptual is not null && fitsConditions,
            HasErrors: test.Fit == FitKind.Target
                && fitsConditions
                && settings.Wants(MetricNames.TargetError, MetricNames.NearestError),
            HasGreys: wantsModes && test.Fills is not null
        );
    }
}
