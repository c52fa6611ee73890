using DivCo.Training.Data;
using DivCo.Training.Sampling;

namespace DivCo.Training.Evaluation;

/// <summary>Copies an image that is evaluated instead of a generated one.</summary>
/// <param name="condition">Condition of the replaced image: see <see cref="Comparison"/>.</param>
/// <param name="number">Distinguishes the images of the condition.</param>
/// <param name="chw">Channels, then rows, then columns, in [-1, 1].</param>
internal delegate void StandIn(int condition, int number, Span<float> chw);

/// <summary>A sampler whose images no generator makes: real ones as a baseline, or those of a folder. A request must name one image.</summary>
internal sealed class StandInSampler : Sampler
{
    private readonly StandIn _images;

    /// <summary>Replaces the images of a sampler. Their features are computed where that sampler's are.</summary>
    public StandInSampler(Sampler replaced, StandIn images)
    {
        _images = images;
        Probe = replaced.Probe with { IsRandom = true, Measure = null };
        Features = replaced.Features;
    }

    /// <summary>Takes the place of a built-in task with these data.</summary>
    public StandInSampler(Dataset data, FeatureSource features, StandIn images)
    {
        _images = images;
        Probe = SampleProbe.ForBuiltIn(data, isRandom: true, rows: 1);
        Features = features;
    }

    public override SampleProbe Probe { get; }

    internal override FeatureSource Features { get; }

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request)
    {
        foreach (var draw in draws)
        {
            var field = Probe.Outputs.First(output => output.Name == request.Names![0]);
            var image = new float[field.Bytes / sizeof(float)];
            _images(draw.Condition, draw.Number, image);
            yield return new([RowTensor.FromFloats(field.Name, field.Shape, image)]);
        }
    }

    internal override SizeRule FindSizes(RowGrid grid, GridTensor input, DataRow example) =>
        throw new NotSupportedException("stand-ins have only the training's size");
}
