using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Data;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>Real images, evaluated like generated ones.</summary>
public sealed class RealRowTests : IDisposable
{
    private readonly TemporaryFolder _nets = new();

    public void Dispose() => _nets.Dispose();

    [Fact]
    public void Real_images_of_a_class_are_others_than_those_that_make_the_bins()
    {
        const int samples = 2000;
        var training = Modes.Create(32, 1);
        var test = Modes.Create(32, 1, Split.Test);
        var image = new float[training.ImageLength];
        var numbers = new Dictionary<string, int>();
        for (var i = 0; i < training.Count; i++)
        {
            training.CopyImage(i, image);
            numbers.Add(Key(), i);
        }

        var copy = Comparisons.CreateStandIns(training, test, seed: 1);
        var seen = RealImages.Choose(training.Count, samples, seed: 1).ToHashSet();
        for (var i = 0; i < samples; i++)
        {
            copy(i % 4, i / 4, image);
            Assert.True(
                numbers.TryGetValue(Key(), out var number) && seen.Add(number),
                $"image {i} is not of the training split, or was seen before"
            );
            Assert.Equal(i % 4, training.Label(number));
        }

        string Key() => string.Join(',', image.Take(64).Select(BitConverter.SingleToInt32Bits));
    }

    [Fact]
    public void Repeated_images_are_counted()
    {
        var training = Modes.Create(32, 1);
        var test = Modes.Create(32, 1, Split.Test);
        Assert.Equal(0, Comparisons.CountRepeats(training, test, training.Count, seed: 1));
        Assert.Equal(40, Comparisons.CountRepeats(training, test, training.Count + 40, seed: 1));
    }

    /// <summary>Each domain has 6,000 training images, and each direction gets half of the samples.</summary>
    [Theory]
    [InlineData(10_000, 0)]
    [InlineData(13_000, 1_000)]
    public void Images_of_a_domain_are_only_repeated_after_all_were_used(int samples, int repeats)
    {
        var training = Shoes(Split.Train);
        var test = Shoes(Split.Test);
        Assert.Equal(repeats, Comparisons.CountRepeats(training, test, samples, seed: 1));

        static Dataset Shoes(Split split) =>
            DatasetCatalog.Open("sneakers-to-boots", split, 32, 1, DataRoot.OfFashionMnist());
    }

    [Fact]
    [Trait("speed", "long")]
    public void Real_images_show_all_modes_and_lie_near_other_real_images()
    {
        var training = Modes.Create(32, 1);
        var test = Modes.Create(32, 1, Split.Test);
        var settings = new EvaluationSettings { Samples = 400, Seed = 3 };
        var result = Judge(settings, TestTrials.Config(), training, test);
        Assert.Null(result.Step);
        Assert.Equal((1, 1), (result.Metrics[MetricNames.ModeCoverage], result.Metrics[MetricNames.ModeHits]));
        Assert.InRange(result.Metrics[MetricNames.Coverage], 0.8, 1);
        Assert.InRange(result.Metrics[MetricNames.Precision], 0.6, 1);
        Assert.InRange(result.Metrics[MetricNames.DifferentBins], 0, 6);
    }

    /// <summary>
    /// Each outline can be filled with one of four greys, and all four are correct. In 997 of 1,000 cases, 20 random answers include the target.
    /// </summary>
    [Fact]
    public void On_fills_the_known_greys_are_the_real_answers()
    {
        var training = Fills.Create(32, 1, Split.Train);
        var test = Fills.Create(32, 1, Split.Test);
        var settings = new EvaluationSettings
        {
            Samples = 10_000,
            Metrics =
            [
                MetricNames.ModeCoverage,
                MetricNames.ModeHits,
                MetricNames.TargetError,
                MetricNames.NearestError,
            ],
        };
        var figures = Judge(settings, PairedTrials.Config(), training, test).Metrics;
        Assert.Equal((1, 1), (figures[MetricNames.ModeCoverage], figures[MetricNames.ModeHits]));
        Assert.InRange(figures[MetricNames.NearestError], 0, 0.002);
        double[] greys = [.. new[] { 80, 138, 197, 255 }.Select(level => (level / 127.5) - 1)];
        var expected = RealImages
            .Choose(test.Count, 100, 0)
            .Average(pair => test.Share(pair) * greys.Average(grey => Math.Abs(grey - greys[test.Grey(pair)])));
        Assert.Equal(expected, figures[MetricNames.TargetError], 0.01);
    }

    [Fact]
    public void A_pair_has_one_real_answer_and_so_no_figure_that_compares_several()
    {
        var settings = new EvaluationSettings
        {
            Samples = 100,
            Metrics =
            [
                MetricNames.Divergence,
                MetricNames.DifferentBins,
                MetricNames.Perceptual,
                MetricNames.TargetError,
                MetricNames.NearestError,
            ],
        };
        Assert.Equal(
            [MetricNames.Divergence, MetricNames.DifferentBins],
            Judge(settings, PairedTrials.Config(), PairedTrials.Waves, PairedTrials.Waves).Metrics.Keys
        );
    }

    private EvaluationResult Judge(EvaluationSettings settings, TrainingConfig config, Dataset training, Dataset test)
    {
        using var evaluator = new BuiltInEvaluator(
            settings,
            training,
            test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        using var replica = new BuiltInReplica(config, training, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var model = new TrainedModel(
            config,
            test,
            copy.ToSnapshot(),
            "/results/step-000000-e1",
            ComputeDevice.Cpu
        );
        return evaluator.EvaluateReal(model);
    }
}
