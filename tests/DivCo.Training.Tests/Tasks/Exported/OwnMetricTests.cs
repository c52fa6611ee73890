using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Export;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Tests.Tasks.Unpaired;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>The metrics of <c>Networks/own_metrics.py</c>, with built-in networks.</summary>
public sealed class OwnMetricTests
{
    internal static MetricFile File(string name) =>
        new(name, $"trial.metrics.{name}.file", ExportedNetworks.PathOf($"metric-{name}.pt2"));

    [Fact]
    public void A_metric_runs_in_float32_during_a_forward_pass_in_bf16()
    {
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var device = ComputeDevice.Cpu.WithPrecision(Precision.Bf16);
        using var metric = ExportedMetric.Open(File("perceptual"), MetricInputs.Describe(Classes(), [4]), device);
        var images = linspace(0, 2047, 2048, dtype: float32).sin().reshape(2, 1, 32, 32);
        var inputs = new Dictionary<string, Tensor> { ["generated"] = images, ["real"] = images.cos() };
        var expected = metric.Sum(inputs).item<double>();
        using var forward = device.Forward();
        Assert.Equal(expected, metric.Sum(inputs).item<double>());
        Assert.Equal(ScalarType.BFloat16, images.matmul(images).dtype);
    }

    [Fact]
    public void A_divergence_names_the_losses_that_are_not_finite()
    {
        var config = Classes();
        var losses = new Dictionary<string, double>
        {
            ["loss_g"] = double.NaN,
            ["loss_sound"] = 1,
            ["loss_root"] = double.NaN,
        };
        var message = Assert.Throws<DivergedException>(() => DivergedException.ThrowIfAny(1, losses, config)).Message;
        Assert.Mentions(message, "loss_g", "loss_root");
        Assert.DoesNotContain("sound", message, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_checkpoint_has_the_metrics_and_generates_without_the_files()
    {
        using var folder = new TrainingFolder();
        var config = Classes() with { Steps = 1, Metrics = [File("psnr")] };
        folder.Run(config, workers: 1);
        var written = folder.Written[^1];
        Assert.InRange(written.Metrics["psnr"], 1, 30);
        Assert.True(ReportedMetrics.IsAuxiliary("psnr"));

        var snapshot = folder.Checkpoints.Load(written.Path, TrainingFolder.TrialHash);
        config = config with { Metrics = [File("missing")] };
        using var model = new TrainedModel(config, TestTrials.Modes, snapshot, written.Path, ComputeDevice.Cpu);
    }

    /// <summary>A generator whose weights are zeros makes grey images, so the data alone determine the PSNR.</summary>
    [Fact]
    [Trait("speed", "long")]
    public void A_metric_is_the_mean_over_images_and_their_targets()
    {
        TorchRuntime.Initialise();
        var config = PairedTrials.Config(1) with { Metrics = [File("psnr")] };
        var pairs = PairedTrials.Waves;
        Assert.InRange(pairs.Count, 2, OwnMetrics.Samples);
        var expected = Enumerable
            .Range(0, pairs.Count)
            .Average(index =>
            {
                var target = new float[pairs.ImageLength];
                pairs.CopyPair(index, Augmentation.None, new float[pairs.InputLength], target);
                return 10 * Math.Log10(4 / target.Average(value => (double)value * value));
            });
        using var scope = NewDisposeScope();
        using var task = TaskCatalog.CreateBlank(config, pairs, ComputeDevice.Cpu);
        Assert.Equal(
            expected,
            OwnMetrics.Compute(config, task, task.State, pairs, TestContext.Current.CancellationToken)["psnr"],
            1e-4
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_metric_of_unpaired_images_gets_no_real_ones()
    {
        TorchRuntime.Initialise();
        var config = UnpairedTrials.Config(1) with { Metrics = [File("detached")] };
        Assert.Empty(TrialNetworkCheck.Run(config, dataRoot: null));
        using var task = TaskCatalog.Create(config, UnpairedTrials.Waves, ComputeDevice.Cpu);
        Assert.InRange(
            OwnMetrics.Compute(config, task, task.State, images: null, TestContext.Current.CancellationToken)[
                "detached"
            ],
            -1,
            1
        );
        Assert.Mentions(Refuse(config with { Metrics = [File("psnr")] }), "real", "generated, condition, latents");
    }

    [Fact]
    public void Files_that_do_not_fit_are_all_named_at_once()
    {
        var network = new MetricFile("network", "trial.metrics.network.file", ExportedNetworks.PathOf("encoder.pt2"));
        var config = Classes() with { Metrics = [File("psnr"), network] };
        Assert.Collection(
            Refuse(config with { Model = config.Model with { ImageSize = new(64, 64) } })
                .Split('\n')
                .DistinctBy(line => line.Split(':')[0]),
            line => Assert.Mentions(line, "trial.metrics.psnr.file", "32"),
            line => Assert.Mentions(line, "trial.metrics.network.file", "save_metric")
        );
    }

    [Theory]
    [InlineData("psnr")]
    [InlineData("perceptual")]
    public void A_metric_passes_the_test_of_files(string name) => Assert.Null(NetworkCheck.Run(File(name).Path));

    [Fact]
    public void A_discriminator_needs_features_only_for_an_objective_that_compares_them()
    {
        var config = Classes();
        config = config with { Model = config.Model with { Discriminator = ExportedNetworks.PathOf("logits.pt2") } };
        Assert.Null(NetworkCheck.Run(config.Model.Discriminator));
        Assert.Mentions(Refuse(config), "trial.model.discriminator", "objective: none", "save_network");
        Assert.Empty(TrialNetworkCheck.Run(config with { Terms = [] }, dataRoot: null));
    }

    [Fact]
    [Trait("speed", "long")]
    public void The_Python_package_computes_the_published_metrics_and_refuses_mistakes()
    {
        Python.Require("torch");
        using var folder = new TemporaryFolder();
        Python.Run(folder, System.IO.File.ReadAllText(ExportedNetworks.PathOf("check_metrics.py")));
        Assert.Equal(
            ["operators.pt2", "ssim.pt2"],
            Directory.GetFiles(folder, "*.pt2").Select(Path.GetFileName).Order()
        );
        Assert.All(Directory.GetFiles(folder, "*.pt2"), file => Assert.Null(NetworkCheck.Run(file)));
    }

    private static TrainingConfig Classes()
    {
        var config = TestTrials.Config(1, 1);
        return config with { Model = config.Model with { Norm = Norm.None } };
    }

    private static string Refuse(TrainingConfig config) =>
        Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null)).Message;
}
