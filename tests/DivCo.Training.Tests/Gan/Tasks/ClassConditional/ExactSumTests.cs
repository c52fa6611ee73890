using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.ClassConditional;

/// <summary>
/// Tests that the gradients of the shards add up to the gradient of the whole batch, for any seed and norm, even if the negatives are
/// sharded. The tests use float64, because float32 isn't precise enough for this comparison. Norms over few values amplify rounding
/// errors, and so does mode seeking with nearly equal images. A rounding error can also move an activation to the other side of a ReLU.
/// </summary>
public sealed class ExactSumTests
{
    private const int Step = 2;

    [Theory]
    [InlineData(1, 1, Reduction.Mean)]
    [InlineData(4, 1, Reduction.Mean)]
    [InlineData(8, 1, Reduction.Sum)]
    [InlineData(1, 2, Reduction.Mean)]
    [InlineData(1, 5, Reduction.Mean)]
    [InlineData(2, 5, Reduction.Sum)]
    public void Gradients_of_shards_add_up_to_that_of_the_whole(int data, int negatives, Reduction reduction)
    {
        var config = TestTrials.Config(data, negatives, Norm.None) with { ContrastiveReduction = reduction };
        Check(config, config with { DataShards = 1, NegativeShards = 1 }, 1e-12);
    }

    [Fact]
    public void They_add_up_in_a_step_in_which_the_shards_of_negatives_rest()
    {
        var config = TestTrials.Config(1, 2, Norm.None) with { ContrastEvery = 24 };
        Check(config, config with { NegativeShards = 1 }, 1e-12);
    }

    [Theory]
    [MemberData(nameof(GradientTests.Grids), MemberType = typeof(GradientTests))]
    [Trait("speed", "long")]
    public void They_add_up_with_every_norm_and_term_for_any_seed(int data, int negatives, Norm norm, string terms)
    {
        foreach (var seed in Enumerable.Range(1, 3))
        {
            var config = TestTrials.Config(data, negatives, norm).With(Terms.Named(terms)) with { Seed = (ulong)seed };
            Check(config, config, 1e-9);
        }
    }

    private static void Check(TrainingConfig config, TrainingConfig whole, double bound)
    {
        using var scope = NewDisposeScope();
        using var task = new AlternatingTask(config, TestTrials.Modes, ComputeDevice.Cpu, float64);
        InitialWeights.Draw(task.State, config.Seed);
        task.Begin(Step);
        var reference = new ReferenceGan(whole, TestTrials.Modes, task, Step, float64);
        foreach (var (update, loss) in task.Updates.Zip([reference.DiscriminatorLoss(), reference.GeneratorLoss()]))
        {
            var expected = ExactGradient.OfWhole(loss, update.Trained, reference.Parameters);
            var distance = ExactGradient.Distance(expected, ExactGradient.OfShards(task, update));
            Assert.True(distance < bound, $"{update.LossName}, seed {config.Seed}: {distance:E1}");
        }
    }
}
