using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Torch;

public sealed class TensorLayoutTests
{
    /// <summary>The buffer would need tens of gigabytes, so the error must come before it is allocated.</summary>
    [Fact]
    public void Networks_too_large_for_one_buffer_are_refused_before_they_are_made()
    {
        var config = TestTrials.Config();
        var refusal = Assert.Throws<TrainingConfigException>(() =>
            new BuiltInReplica(
                config with
                {
                    Model = config.Model with { Width = 16384 },
                },
                TestTrials.Modes,
                ComputeDevice.Cpu
            )
        );
        Assert.Mentions(refusal.Message, "1,000,000,000", "trial.model.width");
    }

    [Fact]
    public void The_largest_tensor_fits()
    {
        Assert.Equal(
            1_000_000_000,
            new TensorLayout([new TensorSpec("w", [1_000_000_000], InitialValue.Constant(0))]).Length
        );
        Assert.Throws<TrainingConfigException>(() =>
            new TensorLayout([new TensorSpec("w", [1_000_000_001], InitialValue.Constant(0))])
        );
    }
}
