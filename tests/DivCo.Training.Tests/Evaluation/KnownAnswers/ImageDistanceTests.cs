using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Pictures;
using MathNet.Numerics.Statistics;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>The default metric must rate flawed generators worse than a slightly soft copy of the truth, by more than its noise.</summary>
public sealed class ImageDistanceTests
{
    private const string Truth = "the truth";
    private const string Soft = "slightly soft";
    private const string Ignoring = "ignores its condition";

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Theory]
    [Trait("speed", "slow")]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Pairs)]
    [InlineData(Photos.Domains)]
    public void Photos_of_32_pixels(string task) => Check(new Photos(task, 3, 32, count: 100));

    /// <summary>The pairs are so large that ResNet18 also sees patches of them. Seven channels get the fixed filters.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData(Photos.Pairs, 3, 64, 128)]
    [InlineData(Photos.Domains, 7, 72, 40)]
    public void Photos_of_other_shapes(string task, int channels, int height, int width) =>
        Check(new Photos(task, channels, new(height, width), count: 80));

    /// <summary>Prints the table of this folder's README. DIVCO_DATA needs the folders cifar and facades, each with train and test.</summary>
    [Theory(Explicit = true)]
    [InlineData(null, Photos.Classes, 1, 32)]
    [InlineData("cifar", Photos.Classes, 3, 32)]
    [InlineData("facades", Photos.Pairs, 3, 64)]
    [InlineData("facades", Photos.Domains, 3, 64)]
    public void Known_answers_on_published_data(string? folder, string task, int channels, int side)
    {
        Check(Open(Split.Train), Open(Split.Test));

        Dataset Open(Split split)
        {
            var root = folder is null ? null : Environment.GetEnvironmentVariable(KnownDataset.RootVariable);
            var name = folder is null ? "fashion-mnist" : "image-folder";
            var request = new DatasetRequest(name, split, side, channels, root)
            {
                Path = folder,
                Kind = task == Photos.Classes ? DatasetKind.LabelledImages : DatasetKind.ImagePairs,
                Patterns = new(InputHalf: task == Photos.Classes ? null : "right"),
            };
            var data = DatasetCatalog.Open(request);
            return task == Photos.Domains ? new PairDomains((ImagePairs)data) : data;
        }
    }

    [Theory]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Pairs)]
    [Trait("speed", "slow")]
    public void Photos_without_their_colours(string task)
    {
        var photos = new Photos(task, 3, 32, count: 40);
        var judge = new ImitationJudge(photos.Training, photos.Test, Cancel);
        var truth = CreateTruth(photos.Training, photos.Test);
        var grey = Spoil(truth, image =>
            [.. image.Select((_, i) => Enumerable.Range(0, 3).Average(channel => image[(channel * 1024) + (i % 1024)]))]
        );
        Assert.InRange(Measure(judge, grey).Value, Measure(judge, truth).Value + 0.2, 10);
    }

    [Fact]
    [Trait("speed", "long")]
    public void Stripes_count_even_if_they_vanish_when_a_large_image_is_scaled_down()
    {
        var photos = new Photos(Photos.Pairs, 1, 512, count: 10);
        var judge = new ImitationJudge(photos.Training, photos.Test, Cancel);
        var striped = Spoil(CreateTruth(photos.Training, photos.Test), image =>
            [.. image.Select((value, i) => value + (i % 4 < 2 ? 0.2f : -0.2f))]
        );
        Assert.InRange(Measure(judge, striped).Value, 0.3, 100);
    }

    [Theory]
    [InlineData(Photos.Classes, 1, 1, 1, 10)]
    [InlineData(Photos.Pairs, 2, 3, 70, 10)]
    [InlineData(Photos.Classes, 200, 8, 8, 10)]
    [InlineData(Photos.Domains, 3, 8, 8, 1)]
    [Trait("speed", "slow")]
    public void Any_shape_has_a_distance_unless_a_pixel_is_NaN(
        string task,
        int channels,
        int height,
        int width,
        int count
    )
    {
        var data = new Photos(task, channels, new(height, width), count).Training;
        var judge = new ImitationJudge(data, heldOut: null, Cancel);
        Assert.InRange(
            Measure(judge, CreateTruth(data, data)).Value,
            -1e-9,
            Measure(judge, (_, _, chw) => chw.Fill(1)).Value
        );
        Assert.Equal(double.NaN, Measure(judge, (_, _, chw) => chw.Fill(float.NaN)).Value);
    }

    [Theory]
    [InlineData(Photos.Classes, 5, true, 160)]
    [InlineData(Photos.Pairs, 4, false, 320)]
    [InlineData(Photos.Domains, 10, true, 320)]
    [InlineData(Photos.Domains, 9, false, 306)]
    public void All_samples_differ_and_ten_held_out_images_suffice(string task, int count, bool usesTest, int expected)
    {
        var photos = new Photos(task, 2, 8, count);
        var judge = new ImitationJudge(photos.Training, photos.Test, Cancel);
        HashSet<(int, int)> samples = [];
        var judged = judge.Judge(
            (condition, number, chw) =>
            {
                samples.Add((condition, number));
                chw.Clear();
            }
        );
        Assert.Equal(expected, samples.Count);
        Assert.Mentions(judged.Against, usesTest ? "validation" : "training");
    }

    [Fact]
    public void Soft_and_mirrored_copies_of_training_images_get_a_warning_and_new_images_get_none()
    {
        var photos = new Photos(Photos.Classes, 3, 32, count: 40);
        var judge = new ImitationJudge(photos.Training, heldOut: null, Cancel);
        var copies = Spoil(CreateTruth(photos.Training, photos.Training), image => Soften(image, 32));
        var mirrored = Spoil(copies, image => [.. image.Chunk(32).SelectMany(Enumerable.Reverse)]);
        Assert.InRange(judge.Judge(copies).Metrics[MetricNames.CopiedShare], 0.9, 1);
        Assert.NotNull(MetricWarnings.FindCopies(judge.Judge(mirrored).Metrics));
        Assert.Null(MetricWarnings.FindCopies(judge.Judge(CreateTruth(photos.Test, photos.Test)).Metrics));
    }

    [Fact]
    [Trait("speed", "long")]
    public void The_error_is_the_deviation_of_the_distance_with_other_latents()
    {
        var photos = new Photos(Photos.Classes, 3, 32, count: 4000);
        var judge = new ImitationJudge(photos.Training, photos.Test, Cancel);
        var blurred = Spoil(CreateTruth(photos.Training, photos.Test), image => Blur(image, 32));
        var estimates = Enumerable.Range(0, 40).Select(Draw).ToList();
        var deviation = estimates.Select(one => one.Value).StandardDeviation();
        Assert.InRange(estimates.Average(one => one.Error) / deviation, 0.7, 1.6);

        Estimate Draw(int draw) =>
            Measure(judge, (condition, latent, chw) => blurred(condition, (draw * 80) + latent, chw));
    }

    private static void Check(Photos photos) => Check(photos.Training, photos.Test);

    private static void Check(Dataset training, Dataset test)
    {
        var judge = new ImitationJudge(training, test, Cancel);
        var found = CreateGenerators(training, test)
            .ToDictionary(one => one.Key, one => judge.Judge(one.Value).Metrics);
        foreach (var (name, metrics) in found)
        {
            var values = string.Join(", ", metrics.Select(metric => $"{metric.Key} {metric.Value:0.00}"));
            TestContext.Current.TestOutputHelper?.WriteLine($"{name}: {values}");
        }

        var soft = Estimate.Read(found[Soft], MetricNames.ImageDistance);
        Assert.All(found.Keys.Except([Truth, Soft]), name =>
        {
            var flawed = Estimate.Read(found[name], MetricNames.ImageDistance);
            Assert.True(flawed.Value > soft.Value + 0.1 && !flawed.IsTiedWith(soft), $"{flawed} {soft}");
        });
        var chance = test is ImagePairs ? 5 : 1;
        Assert.InRange(found[Ignoring][MetricNames.FitGap] / chance, 0.7, 1.3);
    }

    private static Dictionary<string, StandIn> CreateGenerators(Dataset training, Dataset test)
    {
        var size = test.ImageSize;
        var random = new Random(1);
        var truth = CreateTruth(training, test);
        var others = Comparisons.For(training);
        Dictionary<string, StandIn> generators = new()
        {
            [Truth] = truth,
            [Soft] = Spoil(truth, image => Soften(image, size)),
            [Ignoring] = (condition, _, chw) => CopyOther(condition, random.Next, chw),
            ["adds noise"] = Spoil(truth, image => Array.ConvertAll(image, AddNoise)),
            ["blots"] = Spoil(truth, image => Blur(Blur(Enlarge(image, size), size), size)),
            ["shuffled pixels"] = Spoil(truth, image => Shuffle(image, size, random)),
        };
        if (test is LabelledImages)
        {
            generators["collapsed"] = (condition, _, chw) => truth(condition, 0, chw);
        }
        else
        {
            generators["collapsed"] = (condition, _, chw) => CopyOther(condition, _ => 0, chw);
            generators["returns its input"] = (condition, _, chw) => test.CopyCondition(condition, chw);
        }

        return generators;

        // Copies one of the training images that the condition's samples should look like.
        void CopyOther(int condition, Func<int, int> choose, Span<float> chw)
        {
            var name = others.Names[Comparisons.For(test).GetDirection(condition)];
            others.ReadReal(name, [choose(others.Rows.CountDifferent(name))]).Single().CopyTo(chw);
        }

        float AddNoise(float value) => Math.Clamp(value + (0.7f * (random.NextSingle() - 0.5f)), -1, 1);
    }

    /// <summary>Returns the right images for the conditions of <paramref name="test"/>. For classes, they are training images.</summary>
    private static StandIn CreateTruth(Dataset training, Dataset test) =>
        test switch
        {
            PairDomains domains => (condition, _, chw) => domains.CopyTranslation(condition, chw),
            ImagePairs pairs => (condition, _, chw) =>
                pairs.CopyPair(condition, Augmentation.None, new float[pairs.InputLength], chw),
            _ => Comparisons.CreateStandIns(training, test, seed: 1),
        };

    private static StandIn Spoil(StandIn images, Func<float[], float[]> spoil) =>
        (condition, number, chw) =>
        {
            images(condition, number, chw);
            spoil(chw.ToArray()).CopyTo(chw);
        };

    private static Estimate Measure(ImitationJudge judge, StandIn images) =>
        Estimate.Read(judge.Judge(images).Metrics, MetricNames.ImageDistance);

    /// <summary>Mixes a tenth of each of its four neighbours into each pixel.</summary>
    private static float[] Soften(float[] image, ImageSize size) =>
        [.. image.Zip(Blur(image, size), (sharp, blurred) => (sharp + blurred) / 2)];

    /// <summary>Averages each pixel with its four neighbours.</summary>
    private static float[] Blur(float[] image, ImageSize size)
    {
        var blurred = new float[image.Length];
        var width = size.Width;
        var height = size.Height;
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
