using System.Numerics.Tensors;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;
using DivCo.Training.Tests.Torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests that every kind of trial trains with libtorch for CUDA, computes what a CPU computes, and ends with one hash.</summary>
public sealed class GpuTrainingTests : NullGpuTest
{
    [Theory]
    [InlineData("batch norm", Precision.Float32)]
    [InlineData("batch norm", Precision.Tf32)]
    [InlineData("batch norm", Precision.Bf16)]
    [InlineData("every option", Precision.Float32)]
    [InlineData("every option", Precision.Bf16)]
    [InlineData("BicycleGAN", Precision.Float32)]
    [InlineData("BicycleGAN", Precision.Bf16)]
    [InlineData("pix2pix", Precision.Tf32)]
    [InlineData("cross cycle", Precision.Float32)]
    [InlineData("cycle", Precision.Bf16)]
    [InlineData("projection", Precision.Bf16)]
    [InlineData("modulated", Precision.Float32)]
    [InlineData("modulated", Precision.Bf16)]
    public void A_trial_has_the_losses_and_gradients_of_a_CPU(string trial, Precision precision)
    {
        var (config, data) = Trial(trial, dataShards: 1);
        config = config with { Precision = precision };

        // The tiniest networks amplify rounding in each update: that of reflection padding, whose gradients a GPU adds in another order, and that of
        // bf16. There, the U-Net's losses differ by 6 % after an update, and by 0.1 % without one. The gradient of a bias before a norm is only
        // rounding on a CPU, and 0 with our kernels for GPUs, but the features of pairs contain such biases.
        var dropsBiases = config.Paired is not null && trial != "modulated";
        if (config.Unpaired is not null || dropsBiases || (trial, precision) is ("modulated", Precision.Bf16))
        {
            config = config with { Optimizer = config.Optimizer with { LearningRate = 1e-20 } };
        }

        var expected = Train(config, data, UseLibTorchOnCpu);

        // Don't use the first GPU, where whatever forgets its device would land.
        var before = Counters(0);
        var actual = Train(config, data, _ => Gpu(1), isMeasured: true);
        Assert.Equal(0, (Counters(0) - before).Launches);

        // In bf16, CUDA's autocast chooses other types than the CPU's. A null GPU computes tf32 as float32.
        var tolerance = precision == Precision.Bf16 ? 0.05 : 1e-5;
        Assert.NotEmpty(expected.Losses);
        Assert.All(expected.Losses, loss =>
            Assert.Equal(loss.Value, actual.Losses[loss.Key], tolerance * Math.Max(1, Math.Abs(loss.Value)))
        );
        if (precision != Precision.Bf16)
        {
            Assert.InRange(
                TensorPrimitives.Distance(expected.Gradients, actual.Gradients)
                    / TensorPrimitives.Norm(expected.Gradients),
                0,
                1e-4
            );
        }

        // The training also made pictures and metrics. A read under the precision's lock would block trials with another precision.
        Assert.Equal(0, PrecisionScope.ReadsWhileHeld);
    }

    /// <summary>A null GPU computes tf32 as float32, so a network needs only one of the two.</summary>
    [Theory]
    [InlineData("pix2pix", Precision.Bf16)]
    [InlineData("cross cycle", Precision.Bf16)]
    [InlineData("cycle", Precision.Tf32)]
    [Trait("speed", "long")]
    public void A_translation_equals_that_of_a_CPU_in_the_other_precisions(string trial, Precision precision) =>
        A_trial_has_the_losses_and_gradients_of_a_CPU(trial, precision);

    [Theory]
    [InlineData("classes")]
    [InlineData("projection")]
    [InlineData("modulated")]
    [InlineData("BicycleGAN")]
    [InlineData("domains")]
    [Trait("speed", "long")]
    public void A_rectangle_has_the_losses_of_a_CPU_and_one_hash(string trial)
    {
        var (config, data) = ShapedTrials.Create(trial, new(28, 44), shards: 2);
        config = config with { Optimizer = config.Optimizer with { LearningRate = 1e-20 } };
        var expected = Train(config, data, _ => ComputeDevice.Cpu);
        var actual = Train(config, data, Gpu);
        Assert.All(expected.Losses, loss =>
            Assert.Equal(loss.Value, actual.Losses[loss.Key], 1e-5 * Math.Max(1, Math.Abs(loss.Value)))
        );
        Assert.Equal(actual.StateHash, Train(config, data, Gpu, workers: 2, isMeasured: true).StateHash);
    }

    [Fact]
    public void One_two_three_and_eight_GPUs_give_one_hash()
    {
        var (config, data) = Trial("every option", dataShards: 4);
        AssertOneHash(config with { NegativeShards = 2 }, data, 2, 3, 8);
    }

    [Fact]
    public void One_and_two_GPUs_give_one_hash_for_pairs()
    {
        var (config, data) = Trial("BicycleGAN", dataShards: 2);
        AssertOneHash(config, data, 2);
    }

    /// <summary>The rectangles cover two GPUs for each task, and <see cref="GpuLayoutTests"/> three.</summary>
    [Theory]
    [InlineData("batch norm", Precision.Bf16)]
    [InlineData("BicycleGAN", Precision.Float32)]
    [InlineData("cross cycle", Precision.Float32)]
    [Trait("speed", "long")]
    public void One_and_eight_GPUs_give_one_hash_for_every_task(string trial, Precision precision)
    {
        var (config, data) = Trial(trial, dataShards: 4);
        AssertOneHash(config with { BatchSize = 4, NegativeShards = 2, Precision = precision }, data, 8);
    }

    /// <summary>With a scripted kill, the sums go through the host, as between processes.</summary>
    [Fact]
    public void Sums_through_the_host_give_the_same_hash()
    {
        var (config, data) = Trial("batch norm", dataShards: 2);
        var hub = new ExchangeHub { Kill = ScriptedKill.Parse("device=nobody,update=0,phase=before_send") };
        Assert.Equal(Train(config, data, Gpu).StateHash, Train(config, data, Gpu, workers: 2, hub).StateHash);
    }

    [Fact]
    public void Noise_drawn_on_a_GPU_equals_that_of_the_host() =>
        DeviceNoiseTests.AssertEqualsHost(Gpu(1), step: 123_456, first: 7, length: 5);

    /// <summary>A null GPU computes its values with libtorch's kernels for CPUs. Ours round differently, which Adam's first updates amplify.</summary>
    private static ComputeDevice UseLibTorchOnCpu(int rank)
    {
        OwnOperators.Replacement = []; // for the rank's own thread
        return ComputeDevice.Cpu;
    }

    private static void AssertOneHash(TrainingConfig config, Dataset data, params int[] workers)
    {
        var alone = Train(config, data, Gpu).StateHash;
        foreach (var count in workers)
        {
            var before = Counters(count - 1);
            Assert.Equal(alone, Train(config, data, Gpu, count).StateHash);
            Assert.NotEqual(0, (Counters(count - 1) - before).PeerBytes);
        }
    }

    private static (TrainingConfig Config, Dataset Data) Trial(string name, int dataShards)
    {
        var classes = TestTrials.Config(dataShards) with { Negatives = 2 };
        var pairs = PairedTrials.Config(dataShards) with { BatchSize = 2, Negatives = 2 };
        return name switch
        {
            "batch norm" => (classes, TestTrials.Modes),
            "every option" => (
                classes.With(Terms.All) with
                {
                    Model = classes.Model with { Norm = Norm.Instance, SpectralNorm = true },
                    Optimizer = classes.Optimizer with { EmaDecay = 0.9, Schedule = new(DecayCurve.Linear, 1, 3) },
                    R1 = 1,
                    Augment = true,
                },
                TestTrials.Modes
            ),
            "projection" or "modulated" => ShapedTrials.Create(name, 32, dataShards),
            "BicycleGAN" => (pairs, PairedTrials.Waves),
            "pix2pix" => (pairs.With(NetworkArchitecture.Pix2Pix), PairedTrials.Waves),
            "cross cycle" => (
                UnpairedTrials.Config(dataShards) with
                {
                    BatchSize = 1,
                    Negatives = 2,
                },
                UnpairedTrials.Waves
            ),
            "cycle" => (UnpairedTrials.Cycle(dataShards) with { BatchSize = 1, Negatives = 2 }, UnpairedTrials.Waves),
            _ => throw new ArgumentOutOfRangeException(nameof(name)),
        };
    }

    private static Result Train(
        TrainingConfig config,
        Dataset data,
        Func<int, ComputeDevice> deviceOf,
        int workers = 1,
        ExchangeHub? hub = null,
        bool isMeasured = false
    )
    {
        using var folder = new TrainingFolder
        {
            Data = data,
            DeviceOf = deviceOf,
            Hub = hub,
            IsMeasured = isMeasured,
        };
        folder.Run(config with { Steps = 2, CheckpointEvery = 2, ReportEvery = 1 }, workers);
        using var file = File.OpenRead(Path.Combine(folder.Written[^1].Path, CheckpointReader.OptimizerFile));
        var moments = Safetensors
            .Read(file, file.Length)
            .Where(tensor => tensor.Name.EndsWith(".exp_avg", StringComparison.Ordinal));
        var losses = folder.Reports.SelectMany(report =>
            report
                .Metrics.Where(metric => metric.Key.StartsWith("loss", StringComparison.Ordinal))
                .Select(loss => ($"{loss.Key} of step {report.Step}", loss.Value))
        );
        return new(folder.StateHash, losses.ToDictionary(), [.. moments.SelectMany(tensor => tensor.Values.ToArray())]);
    }

    /// <param name="Gradients">Adam's running average of all gradients.</param>
    private sealed record Result(string StateHash, Dictionary<string, double> Losses, float[] Gradients);
}
