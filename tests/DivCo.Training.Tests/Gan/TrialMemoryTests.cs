using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

public sealed class TrialMemoryTests
{
    private const long GiB = 1 << 30;

    [Fact]
    public void The_estimate_of_the_state_is_a_little_below_the_real_state()
    {
        var classes = TestTrials.Config() with { EncoderHead = EncoderHead.None };
        (TrainingConfig, Dataset)[] trials =
        [
            (
                classes with
                {
                    Optimizer = classes.Optimizer with { EmaDecay = 0.9 },
                    Model = classes.Model with { Width = 32 },
                },
                TestTrials.Modes
            ),
            (PairedTrials.Config(), PairedTrials.Waves),
            (PairedTrials.Config().With(NetworkArchitecture.Pix2Pix), PairedTrials.Waves),
            (UnpairedTrials.Config(1, 1), UnpairedTrials.Waves),
            (UnpairedTrials.Cycle(1), UnpairedTrials.Waves),
        ];
        foreach (var (config, data) in trials)
        {
            using var replica = new BuiltInReplica(config, data, ComputeDevice.Cpu);
            Assert.InRange((double)TrialMemory.Estimate(config).StateBytes / replica.CountStateBytes(), 0.8, 1);
        }
    }

    [Fact]
    public void The_largest_batch_is_counted_without_overflow_and_refused()
    {
        var config = PairedTrials.Config() with { BatchSize = 8192, Negatives = 1024 };
        var memory = TrialMemory.Estimate(
            config with
            {
                Model = config.Model with { ImageSize = 256, Width = 64, Channels = 3 },
            }
        );

        Assert.Equal(8192L * 1026 * 256 * 256 * 131 * 4, memory.StepBytes);
        Assert.Throws<TrainingConfigException>(() => memory.ThrowIfAbove(80 * GiB, 1024 * GiB));
    }

    [Theory]
    [InlineData(null, 6, 1, null)]
    [InlineData(null, 5, 1, "6.0 GiB")]
    [InlineData(null, 8, 2, "9.0 GiB")]
    [InlineData(4, 3, 2, null)]
    [InlineData(3, 64, 1, "4.0 GiB")]
    [InlineData(80, 2, 1, "3.0 GiB")]
    public void A_trial_is_refused_only_above_the_memory_of_its_device_or_machine(
        int? gpu,
        int host,
        int workers,
        string? needed
    )
    {
        var memory = new TrialMemory(StateBytes: 3 * GiB, StepBytes: GiB);

        var refusal = Record.Exception(() => memory.ThrowIfAbove(gpu * GiB, host * GiB, workers));

        Assert.Equal(needed is null, refusal is null);
        if (refusal is not null)
        {
            Assert.Mentions(refusal.Message, needed!, $"{Math.Min(gpu ?? host, host)}.0 GiB", "trial.model.width");
        }
    }
}
