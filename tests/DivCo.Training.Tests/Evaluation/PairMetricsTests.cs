using DivCo.Engine.Checkpoints;
using DivCo.Engine.RandomNumbers;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>Metrics that compare generated images with the target of a pair or, on the synthetic data set, with all correct images.</summary>
public sealed class PairMetricsTests : IDisposable
{
    private static readonly string[] _metrics =
    [
        MetricNames.TargetError,
        MetricNames.NearestError,
        MetricNames.ModeCoverage,
        MetricNames.ModeHits,
    ];

    private static readonly Fills _test = Fills.Create(32, 1, Split.Test);
    private static readonly Fills _training = Fills.Create(32, 1, Split.Train);
    private static readonly TrainingConfig _config = PairedTrials.Config() with
    {
        Dataset = new DatasetConfig { Name = "fills", Flip = false },
        Steps = 2,
        CheckpointEvery = 2,
    };

    private readonly TemporaryFolder _nets = new();

    public void Dispose() => _nets.Dispose();

    [Fact]
    [Trait("speed", "slow")]
    public void Errors_are_those_of_images_made_one_by_one_and_nothing_is_cached()
    {
        using var folder = new TrainingFolder { Data = _training };
        folder.Run(_config, 1);
        var settings = new EvaluationSettings
        {
            Samples = 300,
            Metrics = _metrics,
            Seed = 5,
        };
        using var evaluator = new BuiltInEvaluator(
            settings,
            _training,
            _test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        using var model = new TrainedModel(
            _config,
            _test,
            folder.Checkpoints.Load(folder.Written[^1].Path, TrainingFolder.TrialHash),
            folder.Written[^1].Path,
            ComputeDevice.Cpu
        );
        var result = evaluator.Evaluate(model);
        Assert.Equal(100 * 20, result.Images);
        Assert.Equal(_metrics.Order(StringComparer.Ordinal), result.Metrics.Keys);
        Assert.Empty(Directory.EnumerateFileSystemEntries(_nets));

        var errors = RealImages
            .Choose(_test.Count, 100, settings.Seed)
            .Select(condition => Errors(model, condition, settings.Seed))
            .ToArray();
        Assert.Equal(
            errors.Average(ofCondition => ofCondition.Average()),
            result.Metrics[MetricNames.TargetError],
            1e-9
        );
        Assert.Equal(errors.Average(ofCondition => ofCondition.Min()), result.Metrics[MetricNames.NearestError], 1e-9);
        Assert.Equal(0, result.Metrics[MetricNames.ModeHits]); // two training steps are too few to learn anything
    }

    [Fact]
    [Trait("speed", "slow")]
    public void A_trial_has_the_same_figures_on_any_number_of_workers()
    {
        var evaluation = new TrialEvaluation(
            Every: 2,
            new EvaluationSettings { Samples = 200, Metrics = _metrics },
            _test,
            _nets
        );
        Dictionary<string, double>[] figures =
        [
            .. new[] { 1, 2 }.Select(workers =>
            {
                using var folder = new TrainingFolder { Data = _training };
                Ranks.Run(workers, communicator =>
                {
                    using var replica = folder.Replica(
                        PairedTrials.Config(2, 1) with
                        {
                            Dataset = _config.Dataset,
                            Steps = 2,
                            CheckpointEvery = 2,
                        }
                    );
                    return TrainingLoop.Run(
                        folder.Rank(replica, communicator, evaluation),
                        TestContext.Current.CancellationToken
                    );
                });
                return folder.Written[^1].Metrics.Where(metric => _metrics.Contains(metric.Key)).ToDictionary();
            }),
        ];
        Assert.Equal(_metrics.Order(StringComparer.Ordinal), figures[0].Keys.Order(StringComparer.Ordinal));
        Assert.Equal(figures[0], figures[1]);
    }

    [Fact]
    public void An_image_counts_for_the_nearest_filling_unless_that_is_too_far()
    {
        var random = new Random(3);
        var input = new float[1024];
        var target = new float[1024];
        var found = new Dictionary<int, int>();
        for (var i = 0; i < 400; i++)
        {
            _test.CopyPair(i, Augmentation.None, input, target);
            var covered = target.Select(value => value > -1).ToArray();
            var fill = (1.8 * random.NextDouble()) - 0.8;
            var noise = 0.1 * random.NextDouble();
            float[] image =
            [
                .. covered.Select(inside => (float)((inside ? fill : -1) + (noise * random.NextDouble()))),
            ];
            double[] distances =
            [
                .. new[] { 80, 138, 197, 255 }.Select(level =>
                    image.Select((value, pixel) => Math.Abs(value - (covered[pixel] ? (level / 127.5) - 1 : -1))).Sum()
                    / covered.Count(inside => inside)
                ),
            ];
            int? expected = distances.Min() < 0.4 ? Array.IndexOf(distances, distances.Min()) : null;
            Assert.Equal(expected, ModeCoverage.GreyOf(image, i, _test));
            found[expected ?? -1] = found.GetValueOrDefault(expected ?? -1) + 1;
        }

        Assert.Equal([-1, 0, 1, 2, 3], found.Keys.Order());
        Assert.All(found.Values, count => Assert.InRange(count, 10, 300));
    }

    [Fact]
    public void Figures_that_a_data_set_does_not_have_are_refused()
    {
        var modes = (Training: Modes.Create(32, 1), Test: Modes.Create(32, 1, Split.Test));
        using var replica = new BuiltInReplica(TestTrials.Config(), modes.Training, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var model = new TrainedModel(
            TestTrials.Config(),
            modes.Test,
            copy.ToSnapshot(),
            "/results/step-000000-e1",
            ComputeDevice.Cpu
        );
        using var evaluator = new BuiltInEvaluator(
            new EvaluationSettings { Metrics = ["l1_error"] },
            modes.Training,
            modes.Test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        var refused = Assert.Throws<EvaluationException>(() => evaluator.Evaluate(model));
        Assert.Mentions(refused.Message, "l1_error", "modes");
    }

    /// <summary>
    /// Generates 20 images from the same latents as the evaluation. Returns their distances to the target, computed by plain loops.
    /// </summary>
    private static double[] Errors(TrainedModel model, int condition, ulong seed)
    {
        var latents = new HostTensor<float>(20, model.Task.LatentDim);
        for (var i = 0; i < 20; i++)
        {
            NormalDistribution.Draw(
                new PhiloxSequence(seed, StreamPurpose.EvaluationLatent),
                1,
                condition,
                i,
                latents.Values.Slice(i * model.Task.LatentDim, model.Task.LatentDim)
            );
        }

        using var scope = TorchSharp.torch.NewDisposeScope();
        var images = ComputeDevice.Read<float>(
            model.Task.Generate(model.Task.State, condition, model.Task.Device.Upload(latents))
        );
        var target = new float[1024];
        _test.CopyPair(condition, Augmentation.None, new float[1024], target);
        return
        [
            .. images
                .Chunk(1024)
                .Select(image => image.Zip(target, (one, other) => Math.Abs((double)one - other)).Average()),
        ];
    }
}
