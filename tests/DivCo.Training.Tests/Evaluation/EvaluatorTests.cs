using System.Security.Cryptography;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Evaluation;

public sealed class EvaluatorTests : IDisposable
{
    private static readonly EvaluationSettings _settings = new() { Samples = 400, Seed = 3 };

    private readonly TemporaryFolder _folder = new();
    private readonly HashSet<string> _activities = [];
    private readonly Modes _training = Modes.Create(32, 1, Split.Train);
    private readonly Modes _test = Modes.Create(32, 1, Split.Test);

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void All_figures_are_there_name_their_net_and_repeat_to_the_bit()
    {
        using var evaluator = Evaluator(_settings);
        using var model = Model(TestTrials.Config());
        var result = evaluator.Evaluate(model);
        Assert.Equal(400, result.Images);
        Assert.Equal(
            MetricNames
                .Evaluated.Except([MetricNames.TargetError, MetricNames.NearestError])
                .Order(StringComparer.Ordinal),
            result.Metrics.Keys
        );
        Assert.All(result.Metrics, figure => Assert.True(double.IsFinite(figure.Value), figure.Key));
        Assert.All(result.Sets, set => Assert.NotEqual("", set.Net));
        Assert.Equal("fixed filters", result.Sets.Single(set => set.Metrics.ContainsKey(MetricNames.Frechet)).Net);

        // The second evaluator finds everything about the real images in the cache.
        Assert.NotEmpty(_activities);
        _activities.Clear();
        using var another = Evaluator(_settings, threads: 3);
        Assert.Empty(_activities);
        Assert.Equal(result.Metrics, another.Evaluate(model).Metrics);
    }

    [Fact]
    public void A_damaged_cache_is_computed_again_with_the_same_bits_on_any_number_of_threads()
    {
        var settings = _settings with { MostBins = 4 };
        Evaluator(settings).Dispose();
        var files = Directory.GetFiles(_folder).ToDictionary(file => file, File.ReadAllBytes);
        Assert.Equal(4, files.Count); // features, two kinds of radii, and bins
        Func<byte[], byte[]>[] damages =
        [
            _ => [],
            bytes => bytes[..^1],
            bytes => [.. bytes[..^1], (byte)(bytes[^1] ^ 1)],
            _ => files.Values.MaxBy(bytes => bytes.Length)!.Reverse().ToArray(),
        ];
        files.Zip(damages).ToList().ForEach(pair => File.WriteAllBytes(pair.First.Key, pair.Second(pair.First.Value)));

        Evaluator(settings, threads: 3).Dispose();
        Assert.All(files, file => Assert.Equal(file.Value, File.ReadAllBytes(file.Key)));

        Evaluator(settings with { Seed = 4 }).Dispose();
        Evaluator(settings with { Samples = 100 }).Dispose();
        Assert.Equal(12, Directory.GetFiles(_folder).Length);
    }

    /// <summary>With a bin for each of 100 images, NDB would find almost no different bin for the worst generator.</summary>
    [Fact]
    public void With_few_samples_most_bins_still_differ_for_an_untrained_generator()
    {
        using var evaluator = Evaluator(_settings with { Samples = 100, Metrics = [MetricNames.DifferentBins] });
        using var model = Model(TestTrials.Config());
        Assert.Equal([2, 2, 5, 100], ((int[])[2, 39, 100, 50_000]).Select(_settings.CountBins));
        Assert.InRange(evaluator.Evaluate(model).Metrics[MetricNames.DifferentBins], 4, 5);
        Assert.InRange(evaluator.EvaluateReal(model).Metrics[MetricNames.DifferentBins], 0, 1);
    }

    [Fact]
    public void The_result_as_json_says_null_where_there_is_no_number()
    {
        var result = new EvaluationResult(
            7,
            100,
            [
                new MetricSet(
                    "net",
                    "images",
                    new Dictionary<string, double> { ["jsd"] = 0.5, ["kernel_distance_error"] = double.NaN }
                ),
            ]
        );
        Assert.Equal(
            """{"step":7,"images":100,"figures":{"jsd":0.5,"kernel_distance_error":null},"sets":[{"net":"net","against":"images","direction":null,"figures":{"jsd":0.5,"kernel_distance_error":null}}]}""",
            string.Concat(result.ToJson().Where(c => !char.IsWhiteSpace(c)))
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public void Untrained_networks_hit_no_mode_and_are_far_from_the_real_images()
    {
        using var evaluator = Evaluator(
            _settings with
            {
                Metrics =
                [
                    MetricNames.ModeCoverage,
                    MetricNames.ModeHits,
                    MetricNames.Coverage,
                    MetricNames.DifferentBins,
                ],
            }
        );
        using var model = Model(TestTrials.Config());
        var figures = evaluator.Evaluate(model).Metrics;
        Assert.Equal(
            [MetricNames.Coverage, MetricNames.ModeCoverage, MetricNames.ModeHits, MetricNames.DifferentBins],
            figures.Keys
        );
        Assert.Equal(0, figures[MetricNames.ModeCoverage]);
        Assert.InRange(figures[MetricNames.Coverage], 0, 0.2);
        Assert.InRange(figures[MetricNames.DifferentBins], 15, 20);
    }

    [Fact]
    [Trait("speed", "slow")]
    public void A_named_network_replaces_the_filters_with_the_same_bits_on_any_number_of_threads()
    {
        using var files = new TemporaryFolder();
        var network = ModuleFiles.SaveClassifier(files);
        var settings = _settings with { FeatureNetwork = network, PerceptualNetwork = network };
        using var evaluator = Evaluator(settings);
        using var model = Model(TestTrials.Config());
        var generated = evaluator.Evaluate(model);
        var real = evaluator.EvaluateReal(model).Metrics;

        Assert.True(real[MetricNames.Frechet] < generated.Metrics[MetricNames.Frechet] / 10);
        Assert.True(real[MetricNames.Perceptual] > generated.Metrics[MetricNames.Perceptual] * 10);
        Assert.Mentions(
            generated.Sets.Single(set => set.Metrics.ContainsKey(MetricNames.Frechet)).Net,
            network.Name,
            Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(network.Path!)))[..12]
        );

        using var parallel = Evaluator(settings, threads: 2);
        Assert.Equal(generated.Metrics, parallel.Evaluate(model).Metrics);
    }

    [Fact]
    public void What_cannot_be_evaluated_is_refused_with_the_reason()
    {
        Assert.Contains("samples is 99", Refusal(_settings with { Samples = 99 }), StringComparison.Ordinal);
        Assert.Contains(
            "\"fid\"; allowed: frechet_distance",
            Refusal(_settings with { Metrics = ["fid"] }),
            StringComparison.Ordinal
        );

        string Refusal(EvaluationSettings settings) =>
            Assert.Throws<EvaluationException>(() => Evaluator(settings)).Message;
    }

    [Fact]
    public void Weights_of_other_networks_are_refused_with_the_tensor()
    {
        var config = TestTrials.Config();
        using var other = new BuiltInReplica(
            config with
            {
                Model = config.Model with { Width = 8 },
            },
            _training,
            ComputeDevice.Cpu
        );
        var refused = Assert.Throws<CheckpointException>(() =>
            new TrainedModel(config, _test, Snapshot(other), "/results/step-000001-e1", ComputeDevice.Cpu)
        );
        Assert.Equal(CheckpointFault.Foreign, refused.Fault);
        Assert.Contains(": discriminator.", refused.Message, StringComparison.Ordinal);
    }

    private static TrainingSnapshot Snapshot(BuiltInReplica replica)
    {
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        return copy.ToSnapshot();
    }

    private BuiltInEvaluator Evaluator(EvaluationSettings settings, int threads = 1) =>
        new(
            settings,
            _training,
            _test,
            _folder,
            ComputeDevice.Cpu,
            new BatchRunner(threads, TestContext.Current.CancellationToken)
            {
                Progress = (activity, _) => _activities.Add(activity),
            }
        );

    private TrainedModel Model(TrainingConfig config)
    {
        using var replica = new BuiltInReplica(config, _training, ComputeDevice.Cpu);
        return new TrainedModel(config, _test, Snapshot(replica), "/results/step-000000-e1", ComputeDevice.Cpu);
    }
}
