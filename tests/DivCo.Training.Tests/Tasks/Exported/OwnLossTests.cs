using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Export;
using DivCo.Training.Steps;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.ClassConditional;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tests.Golden;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Tests.Tasks.Unpaired;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>The losses and metrics of <c>Networks/own_losses.py</c>, with built-in networks. <see cref="PaperStepTests"/> has own ones.</summary>
public sealed class OwnLossTests
{
    internal static LossFile File(string name, double weight = 1) =>
        new(name, $"trial.losses.{name}.file", ExportedNetworks.PathOf($"loss-{name}.pt2"), weight);

    [Fact]
    public void Each_loss_is_a_curve_and_counts_with_its_weight_for_any_number_of_shards()
    {
        var config = Classes(1) with { Terms = [], Losses = [File("perceptual", 1_000_000), File("relative", 3)] };
        var whole = Step(config with { Losses = [] });
        var ours = Step(config);
        Assert.Equal(whole["loss0.loss_d"][0] + (3 * ours["loss0.loss_relative_d"][0]), ours["loss0.loss_d"][0], 1e-5);
        var added = (1e6 * ours["loss1.loss_perceptual"][0]) + (3 * ours["loss1.loss_relative"][0]);
        Assert.Equal(1, (whole["loss1.loss_g"][0] + added) / ours["loss1.loss_g"][0], 1e-6);
        StepResults.AssertEqual(ours, Step(config with { DataShards = 2 }), 1e-5);
    }

    [Fact]
    public void A_loss_runs_in_float32_during_a_forward_pass_in_bf16()
    {
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var device = ComputeDevice.Cpu.WithPrecision(Precision.Bf16);
        using var loss = ExportedLoss.Open(File("perceptual"), LossInputs.Describe(Classes(1), [4]), device);
        var images = linspace(0, 2047, 2048, dtype: float32).sin().reshape(2, 1, 32, 32);
        var inputs = new Dictionary<string, Tensor> { ["generated"] = images, ["real"] = images.cos() };
        var expected = loss.Sum(inputs).item<double>();
        using var forward = device.Forward();
        Assert.Equal(expected, loss.Sum(inputs).item<double>());
        Assert.Equal(ScalarType.BFloat16, images.matmul(images).dtype);
    }

    [Fact]
    public void A_divergence_names_the_losses_that_are_not_finite()
    {
        var config = Classes(1) with { Losses = [File("root"), File("sound")] };
        var losses = new Dictionary<string, double>
        {
            ["loss_g"] = double.NaN,
            ["loss_sound"] = 1,
            ["loss_root"] = double.NaN,
        };
        var message = Assert.Throws<DivergedException>(() => DivergedException.ThrowIfAny(1, losses, config)).Message;
        Assert.Mentions(message, "loss_g", "loss_root", "trial.losses.root.file");
        Assert.DoesNotContain("sound", message, StringComparison.Ordinal);
    }

    /// <summary>The perceptual loss changes its inputs in place, and has dropout and batch norm.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_loss_changes_the_gradient_only_through_its_weight(bool isPaired)
    {
        var config = isPaired ? PairedTrials.Config(1) : Classes(1);
        var without = Gradient(config);
        Assert.Equal(without, Gradient(config with { Losses = [File("perceptual", 0)] }));
        Assert.NotEqual(without, Gradient(config with { Losses = [File("perceptual")] }));

        static float[] Gradient(TrainingConfig config) =>
            [
                .. Step(config)
                    .Where(one => one.Key.StartsWith("gradient", StringComparison.Ordinal))
                    .SelectMany(one => one.Value),
            ];
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("speed", "long")]
    public void Any_number_of_workers_gives_one_hash(bool isPaired)
    {
        var config = isPaired
            ? PairedTrials.Config(2, 2) with
            {
                Losses = [File("perceptual")],
            }
            : Classes(2, 2) with
            {
                Losses = [File("perceptual"), File("relative")],
                GradientPenalty = 10,
                R1 = 1,
                Augment = true,
            };
        config = config.With(Terms.All) with { Steps = 2 };
        var alone = ExportedTrainingTests.Train(config, workers: 1);
        Assert.Equal(alone, ExportedTrainingTests.Train(config, workers: 3));
        Assert.Equal(alone, ExportedTrainingTests.Train(config, workers: 2, memory: ActivationMemory.OneShard));
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_checkpoint_has_the_metrics_and_generates_without_the_files()
    {
        using var folder = new TrainingFolder();
        var config = Classes(1) with { Steps = 1, Losses = [File("perceptual")], Metrics = [File("psnr")] };
        folder.Run(config, workers: 1);
        var written = folder.Written[^1];
        Assert.InRange(written.Metrics["psnr"], 1, 30);
        Assert.True(StepMetrics.IsAuxiliary("psnr"));
        Assert.Contains("loss_perceptual", written.Metrics);

        var snapshot = folder.Checkpoints.Load(written.Path, TrainingFolder.TrialHash);
        config = config with { Losses = [File("missing")], Metrics = [File("missing")] };
        using var model = new TrainedModel(config, TestTrials.Modes, snapshot, written.Path, ComputeDevice.Cpu);
    }

    /// <summary>A generator whose weights are zeros makes grey images, so the data alone determine the PSNR.</summary>
    [Fact]
    [Trait("speed", "long")]
    public void A_metric_is_the_mean_over_images_and_their_targets()
    {
        TorchRuntime.Initialise();
        var (config, pairs) = (PairedTrials.Config(1) with { Metrics = [File("psnr")] }, PairedTrials.Waves);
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
        var network = new LossFile("network", "trial.losses.network.file", ExportedNetworks.PathOf("encoder.pt2"));
        var config = Classes(1) with
        {
            Losses = [File("detached"), network, File("perceptual"), File("relative")],
            Metrics = [File("detached"), File("relative")],
        };
        Assert.Collection(
            Refuse(config with { Model = config.Model with { LatentDim = 11 } }).Split('\n'),
            line => Assert.Mentions(line, "trial.losses.detached.file", "generator", "gradient"),
            line => Assert.Mentions(line, "trial.losses.network.file", "save_loss"),
            line => Assert.Mentions(line, "trial.losses.relative.file", "model.latent_dim: 10"),
            line =>
                Assert.Mentions(
                    line,
                    "loss-relative.pt2",
                    "generated_outputs[0]",
                    "generated, real, condition, latents"
                )
        );
    }

    [Theory]
    [InlineData("relative")]
    [InlineData("perceptual")]
    public void A_loss_passes_the_test_of_files(string name) => Assert.Null(NetworkCheck.Run(File(name).Path));

    [Fact]
    public void A_discriminator_needs_features_only_for_an_objective_that_compares_them()
    {
        var config = Classes(1);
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
        var folder = Directory.CreateTempSubdirectory("divco-losses-").FullName;
        try
        {
            Python.Run(folder, System.IO.File.ReadAllText(ExportedNetworks.PathOf("check_losses.py")));
            Assert.Equal(
                ["operators.pt2", "ssim.pt2"],
                Directory.GetFiles(folder, "*.pt2").Select(Path.GetFileName).Order()
            );
            Assert.All(Directory.GetFiles(folder, "*.pt2"), file => Assert.Null(NetworkCheck.Run(file)));
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }

    private static TrainingConfig Classes(int dataShards, int negativeShards = 1)
    {
        var config = TestTrials.Config(dataShards, negativeShards);
        return config with { Model = config.Model with { Norm = Norm.None } };
    }

    private static string Refuse(TrainingConfig config) =>
        Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null)).Message;

    private static Dictionary<string, float[]> Step(TrainingConfig config)
    {
        TorchRuntime.Initialise();
        using var task = TaskCatalog.Create(
            config,
            config.Paired is null ? TestTrials.Modes : PairedTrials.Waves,
            ComputeDevice.Cpu
        );
        return StepResults.Compute(task);
    }
}
