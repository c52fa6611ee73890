using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Sampling;

namespace DivCo.Training.Tests.Evaluation;

public sealed class SharedFeaturesTests
{
    private const int Batch = 16;
    private const int Images = 4 * Batch;

    private readonly string _sweep = $"{Guid.NewGuid()}";

    [Fact]
    public void A_later_trial_computes_only_its_first_batch_and_those_with_other_pixels()
    {
        Assert.Equal(Images, CountComputed(_sweep));
        Assert.Equal(Batch, CountComputed(_sweep));
        Assert.Equal(2 * Batch, CountComputed(_sweep, lastPixel: -1));
    }

    [Fact]
    public void Other_kernels_and_other_sweeps_get_nothing()
    {
        CountComputed(_sweep);
        Assert.Equal(Images, CountComputed(_sweep, factor: 1.000001f));
        Assert.Equal(Images, CountComputed($"not {_sweep}"));
    }

    /// <summary>Checks the features that a new trial gets, and returns the number of images that it has computed itself.</summary>
    private static int CountComputed(string sweep, float factor = 1, float lastPixel = 0)
    {
        var features = new LastPixels(factor);
        var sampler = new StandInSampler(TestTrials.Modes, features, (_, _, _) => { });
        var judge = new DistanceJudge(new(TestTrials.Modes), heldOut: null, new(sweep), CancellationToken.None);
        var comparison = judge.ChooseComparison(sampler.Probe);
        var images = Enumerable
            .Range(0, Images)
            .Select(image => Enumerable.Repeat((float)image, comparison.ImageLength).ToArray())
            .ToList();
        images[^1][^1] = lastPixel;

        var described = judge.DescribeReal(sampler, comparison, images);
        Assert.Equal(images.Select(image => image[^1] * factor), described.Select(image => image.Features[0]));
        return features.Count;
    }

    private sealed class LastPixels(float factor) : FeatureSource
    {
        public int Count { get; private set; }

        internal override ChildHost Host => throw new NotSupportedException();

        internal override string HardwareClass => "cpu";

        internal override bool IsSharedByTrials => false;

        internal override IFeatureNet Open(FeatureUse use, FeatureInput form) => throw new NotSupportedException();

        internal override (float[] Features, float[] Layout)[] Describe(
            TensorField field,
            bool arePhotos,
            float[] images
        )
        {
            var rows = images.Chunk(field.Bytes / sizeof(float)).ToArray();
            Count += rows.Length;
            return Array.ConvertAll(rows, row => (new[] { row[^1] * factor }, new float[1]));
        }
    }
}
