using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using MathNet.Numerics.Statistics;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>The energy distance must rate spoiled images worse than real ones, by more than its noise.</summary>
public sealed class SpoiledImagesTests
{
    private static readonly Dictionary<string, Func<float[], ImageSize, Random, float[]>> _flaws = new()
    {
        ["blur"] = (image, size, _) => Blur(Blur(image, size), size),
        ["noise"] = (image, _, random) =>
            [.. image.Select(value => Math.Clamp(value + (0.5f * (random.NextSingle() - 0.5f)), -1, 1))],
        ["blots"] = (image, size, _) => Blur(Blur(Enlarge(image, size), size), size),
        ["shuffled pixels"] = Shuffle,
        ["only noise"] = (image, _, random) => [.. image.Select(_ => (2 * random.NextSingle()) - 1)],
    };

    [Theory]
    [Trait("speed", "slow")]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Pairs)]
    [InlineData(Photos.Domains)]
    public void Photos_of_32_pixels(string task) => Check(new Photos(task, 3, 32, count: 100));

    [Theory]
    [Trait("speed", "long")]
    [InlineData(Photos.Classes, 1, 48, 200)]
    [InlineData(Photos.Pairs, 3, 128, 128)]
    [InlineData(Photos.Domains, 7, 72, 40)]
    [InlineData(Photos.Classes, 1, 1024, 1024)]
    public void Photos_of_other_shapes(string task, int channels, int height, int width) =>
        Check(new Photos(task, channels, new(height, width), count: 40));

    [Fact]
    [Trait("speed", "slow")]
    public void Shapes()
    {
        var (training, test) = (Modes.Create(32, 1), Modes.Create(32, 1, Split.Test));
        Check(training, [0, 1, 2, 3], RealImages.CreateStandIns(test, test, test.Classes, seed: 1));
    }

    [Theory]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Pairs)]
    public void Photos_without_their_colours(string task)
    {
        var photos = new Photos(task, 3, 32, count: 40);
        using var energy = new EnergyDistance(
            photos.Training,
            photos.Conditions,
            TestContext.Current.CancellationToken
        );
        var real = Measure(energy, photos.Training, photos.Conditions, photos.CopyAnswer, image => image);
        var grey = Measure(energy, photos.Training, photos.Conditions, photos.CopyAnswer, image =>
            [.. image.Select((_, i) => Enumerable.Range(0, 3).Average(channel => image[(channel * 1024) + (i % 1024)]))]
        );
        Assert.True(grey.Value > real.Value + 0.2, $"{grey} {real}");
    }

    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(2, 3, 70)]
    [InlineData(200, 8, 8)]
    public void Any_shape_has_a_distance(int channels, int height, int width)
    {
        var photos = new Photos(Photos.Classes, channels, new(height, width), count: 10);
        using var energy = new EnergyDistance(
            photos.Training,
            photos.Conditions,
            TestContext.Current.CancellationToken
        );
        var real = Measure(energy, photos.Training, photos.Conditions, photos.CopyAnswer, image => image);
        var white = Measure(energy, photos.Training, photos.Conditions, photos.CopyAnswer, image =>
            [.. image.Select(_ => 1f)]
        );
        Assert.InRange(real.Value, -0.5, white.Value);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Pairs)]
    [InlineData(Photos.Domains)]
    public void The_error_is_the_deviation_of_the_distance_with_other_latents(string task)
    {
        var photos = new Photos(task, 3, 32, count: 100);
        using var energy = new EnergyDistance(
            photos.Training,
            photos.Conditions,
            TestContext.Current.CancellationToken
        );
        var estimates = Enumerable.Range(0, 40).Select(Draw).ToList();
        var deviation = estimates.Select(one => one.Value).StandardDeviation();
        Assert.InRange(estimates.Average(one => one.Error) / deviation, 0.7, 1.6);

        Estimate Draw(int draw) =>
            Measure(
                energy,
                photos.Training,
                photos.Conditions,
                (condition, latent, chw) =>
                    photos.CopyAnswer(condition, (draw * FixedSamples.PerCondition) + latent, chw),
                image => Blur(image, 32)
            );
    }

    private static void Check(Photos photos) => Check(photos.Training, photos.Conditions, photos.CopyAnswer);

    private static void Check(Dataset training, int[] conditions, StandIn answers)
    {
        using var energy = new EnergyDistance(training, conditions, TestContext.Current.CancellationToken);
        var random = new Random(1);
        var real = Measure(energy, training, conditions, answers, image => image);
        var spoiled = _flaws.ToDictionary(
            flaw => flaw.Key,
            flaw =>
                Measure(energy, training, conditions, answers, image => flaw.Value(image, training.ImageSize, random))
        );
        TestContext.Current.TestOutputHelper?.WriteLine($"real {real}\n{string.Join('\n', spoiled)}");
        Assert.True(training is ImagePairs || Math.Abs(real.Value) < 0.1, $"{real}");
        Assert.All(spoiled, flaw => Assert.True(flaw.Value.Value > real.Value && !flaw.Value.IsTiedWith(real)));
        Assert.True(spoiled["only noise"].Value > 1);
    }

    private static Estimate Measure(
        EnergyDistance energy,
        Dataset form,
        int[] conditions,
        StandIn answers,
        Func<float[], float[]> spoil
    )
    {
        var image = new float[form.ImageLength];
        return energy.Compute([
            .. from condition in conditions
            from latent in Enumerable.Range(0, FixedSamples.PerCondition)
            from feature in Describe(condition, latent)
            select feature,
        ]);

        float[] Describe(int condition, int latent)
        {
            answers(condition, latent, image);
            return energy.Describe(spoil(image));
        }
    }

    /// <summary>Averages each pixel with its four neighbours.</summary>
    private static float[] Blur(float[] image, ImageSize size)
    {
        var (blurred, width, height) = (new float[image.Length], size.Width, size.Height);
        for (var i = 0; i < image.Length; i++)
        {
            var (y, x) = Math.DivRem(i % size.Pixels, width);
            var sides = image[i - Math.Min(x, 1)] + image[i + Math.Min(width - 1 - x, 1)];
            var others = image[i - (width * Math.Min(y, 1))] + image[i + (width * Math.Min(height - 1 - y, 1))];
            blurred[i] = (image[i] + sides + others) / 5;
        }

        return blurred;
    }

    /// <summary>Keeps only the mean colours of 4 x 4 parts.</summary>
    private static float[] Enlarge(float[] image, ImageSize size) =>
        AreaResize.Apply(AreaResize.Apply(image, size, 4), 4, size);

    private static float[] Shuffle(float[] image, ImageSize size, Random random)
    {
        var order = Enumerable.Range(0, size.Pixels).ToArray();
        random.Shuffle(order);
        return [.. image.Chunk(size.Pixels).SelectMany(channel => order.Select(pixel => channel[pixel]))];
    }
}
