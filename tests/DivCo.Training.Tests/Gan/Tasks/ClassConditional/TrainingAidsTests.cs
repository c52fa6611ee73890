using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using static DivCo.Training.Tests.TrainingFolder;

namespace DivCo.Training.Tests.Gan.ClassConditional;

/// <summary>
/// Tests of optional techniques for the training of GANs. Each technique must
/// change the weights, but the weights must not depend on the number of workers.
/// </summary>
[Trait("speed", "slow")]
public sealed class TrainingAidsTests
{
    private static readonly TrainingConfig _plain = TestTrials.Config(4, 2, Norm.Instance) with { Steps = 2 };

    public static TheoryData<string> Aids => [.. _aids.Keys];

    private static readonly Dictionary<string, TrainingConfig> _aids = new()
    {
        ["two optimizers"] = _plain with { Optimizers = TestTrials.TwoOptimizers },
        ["hinge"] = _plain with { Adversarial = AdversarialForm.Hinge },
        ["r1"] = _plain with { R1 = 10 },
        ["spectral norm"] = _plain with { Model = _plain.Model with { SpectralNorm = true } },
        ["three updates"] = _plain with { DiscriminatorUpdates = 3 },
        ["augment"] = _plain with { Augment = true },
        ["augment, and contrast on a part"] = _plain with { Augment = true, ContrastEvery = 2 },
    };

    /// <summary>Only one run makes samples between its steps, so these change no spectral norm.</summary>
    [Fact]
    public void All_aids_together_give_the_same_state_for_any_number_of_workers()
    {
        var config = _plain with
        {
            Optimizers = TestTrials.TwoOptimizers,
            R1 = 1,
            Model = _plain.Model with { SpectralNorm = true, Norm = Norm.Batch },
            DiscriminatorUpdates = 2,
            Augment = true,
        };
        using var measured = new TrainingFolder();
        measured.Run(config with { CheckpointEvery = 1 }, workers: 2);
        Assert.Equal(measured.StateHash, AssertOneNewState(config));
    }

    [Theory]
    [MemberData(nameof(Aids))]
    [Trait("speed", "long")]
    public void The_state_is_bitwise_the_same_for_any_number_of_workers(string aid) => AssertOneNewState(_aids[aid]);

    private static string AssertOneNewState(TrainingConfig config)
    {
        var alone = Train(config, 1);
        Assert.NotEqual(Train(_plain, 1), alone);
        Assert.Equal(alone, Train(config, 5));
        Assert.Equal(alone, Train(config, 3, ActivationMemory.OneShard));
        return alone;
    }
}
