using DivCo.Images;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>Copies an image that is evaluated instead of a generated one.</summary>
/// <param name="condition">Condition of the replaced image: see <see cref="Comparison"/>.</param>
/// <param name="number">Distinguishes the images of the condition.</param>
/// <param name="chw">Channels, then rows, then columns, in [-1, 1].</param>
internal delegate void StandIn(int condition, int number, Span<float> chw);

/// <summary>A sampler whose images no generator makes: real ones as a baseline, or those of a folder. A request must name one image.</summary>
internal sealed class StandInSampler(Dataset data, FeatureSource features, StandIn images) : Sampler
{
    internal override bool IsRandom => true;

    internal override FeatureSource Features => features;

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request)
    {
        foreach (var draw in draws)
        {
            var image = new float[data.ImageLength];
            images(draw.Condition, draw.Number, image);
            yield return new([new(request.Names[0], data.ImageSize.Shape(data.Channels), image)]);
        }
    }
}
