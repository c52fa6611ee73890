using System.Runtime.InteropServices;
using DivCo.Protocol;
using DivCo.Training.Data;

namespace DivCo.Training.Evaluation;

/// <summary>A unit of work in an evaluation. It generates a batch of images for one condition, and computes the values that the metrics need.</summary>
/// <param name="IsPairs">
/// True to compare the images with each other and with the correct images for their condition. False to compare them with real images.
/// </param>
internal readonly record struct EvaluationCall(SampleChunk Chunk, bool IsPairs)
{
    /// <summary>Returns the calls that are needed for the requested metrics, in the order in which they run.</summary>
    public static IReadOnlyList<EvaluationCall> CreateAll(EvaluationPlan plan, EvaluationShape shape) =>
        [
            .. shape.BytesPerImage > 0 ? plan.Chunks.Select(chunk => new EvaluationCall(chunk, IsPairs: false)) : [],
            .. shape.BytesPerConditionImage > 0
                ? plan.PairConditions.Select(condition => new EvaluationCall(
                    new SampleChunk(condition, 0, EvaluationPlan.PairImages),
                    IsPairs: true
                ))
                : [],
        ];

    /// <summary>
    /// Splits calls into groups, one for each training step. A group has at most <paramref name="imagesPerStep"/> images. A call with more images
    /// gets a group of its own.
    /// </summary>
    public static IEnumerable<IReadOnlyList<EvaluationCall>> SplitIntoSteps(
        IReadOnlyList<EvaluationCall> calls,
        int imagesPerStep
    )
    {
        List<EvaluationCall> part = [];
        foreach (var call in calls)
        {
            if (part.Count > 0 && part.Sum(one => one.Chunk.Rows) + call.Chunk.Rows > imagesPerStep)
            {
                yield return part;
                part = [];
            }

            part.Add(call);
        }

        if (part.Count > 0)
        {
            yield return part;
        }
    }

    /// <summary>Returns the number of bytes in the call's result.</summary>
    public int Bytes(EvaluationShape shape) =>
        Chunk.Rows * (IsPairs ? shape.BytesPerConditionImage : shape.BytesPerImage);

    /// <summary>Runs the call and returns its result as bytes, which can be sent to other workers.</summary>
    public byte[] Compute(GeneratedImages images)
    {
        if (IsPairs)
        {
            var condition = images.ComputePairs(Chunk.Condition);
            return
            [
                .. MemoryMarshal.AsBytes(condition.Distances.AsSpan()),
                .. MemoryMarshal.AsBytes(condition.Errors.AsSpan()),
                .. MemoryMarshal.AsBytes(condition.Greys.AsSpan()),
            ];
        }

        var figures = images.Compute(Chunk);
        return
        [
            .. MemoryMarshal.AsBytes(figures.Features.AsSpan()),
            .. MemoryMarshal.AsBytes(figures.Pixels.AsSpan()),
            .. MemoryMarshal.AsBytes(figures.ModeHits.AsSpan()),
        ];
    }

    /// <summary>Decodes the values of one condition.</summary>
    public static ConditionValues DecodePairs(ReadOnlySpan<byte> bytes, EvaluationShape shape)
    {
        const int one = EvaluationPlan.PairImages * sizeof(double);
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
        var features = Chunk.Rows * shape.Features * sizeof(float);
        var pixels = Chunk.Rows * shape.Pixels * sizeof(float);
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
    public static EvaluationShape Create(EvaluationSettings settings, EvaluationNets nets, Dataset test, bool isReal)
    {
        var fitsConditions = !isReal || RealImages.StandInsFitConditions(test);
        var wantsModes = settings.Wants(MetricNames.ModeCoverage, MetricNames.ModeHits);
        return new EvaluationShape(
            nets.Features?.Length ?? 0,
            RealStatistics.DimensionsOf(settings, test).Length,
            HasModes: wantsModes && test is Modes,
            HasDistances: nets.Perceptual is not null && fitsConditions,
            HasErrors: test is ImagePairs
                && fitsConditions
                && settings.Wants(MetricNames.TargetError, MetricNames.NearestError),
            HasGreys: wantsModes && test is Fills
        );
    }
}
