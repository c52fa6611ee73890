using System.Runtime.InteropServices;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Unpaired;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.Unpaired;

/// <summary>Tests that gradients and losses, summed over all shards, equal those of a single autograd graph for the whole step.</summary>
public sealed class GradientTests
{
    private const int Step = 5;

    [Theory]
    [InlineData(1, 1, nameof(Terms.DivCo))]
    [InlineData(4, 4, nameof(Terms.DivCo))]
    [InlineData(2, 1, nameof(Terms.ModeSeeking))]
    [InlineData(2, 1, nameof(Terms.LatentRegression))]
    [InlineData(2, 1, nameof(Terms.None))]
    [Trait("speed", "long")]
    public void Gradients_and_losses_are_those_of_the_whole_batch(int data, int negatives, string terms) =>
        Check(UnpairedTrials.Config(data, negatives, terms));

    [Fact]
    [Trait("speed", "long")]
    public void Gradients_are_right_with_sums_of_raw_attribute_features()
    {
        var config = UnpairedTrials.Config(2, 2);
        Check(
            config with
            {
                Unpaired = config.Unpaired! with { Encoder = UnpairedEncoder.Attribute, ContentUpdates = 1 },
                FeatureNorm = false,
                ContrastiveReduction = Reduction.Sum,
            }
        );
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Gradients_are_right_with_all_terms_at_once() => Check(UnpairedTrials.Config(2, 2).With(Terms.All));

    [Theory]
    [InlineData(nameof(Terms.DivCo))]
    [InlineData(nameof(Terms.NoneWithoutExtraCode))]
    [Trait("speed", "slow")]
    public void Gradients_are_right_with_a_cycle(string terms) => Check(UnpairedTrials.Cycle(2, 1, terms));

    [Fact]
    [Trait("speed", "slow")]
    public void Some_of_the_conditions_are_contrasted_and_count_for_all() =>
        Check(UnpairedTrials.Cycle(2).With(Terms.DivCoWithExtraCode) with { ContrastEvery = 2 });

    [Theory]
    [InlineData(2, 2, nameof(Terms.DivCo))]
    [InlineData(2, 1, nameof(Terms.ModeSeeking))]
    [Trait("speed", "long")]
    public void Every_placement_of_a_grid_and_the_memory_of_one_shard_give_the_same_bits(
        int data,
        int negatives,
        string terms
    )
    {
        var config = UnpairedTrials.Config(data, negatives, terms);
        var kept = AllSums(config, 1)[0];
        foreach (
            var (workers, memory) in new[]
            {
                (data * negatives, ActivationMemory.AllShards),
                (1, ActivationMemory.OneShard),
                (2, ActivationMemory.OneShard),
            }
        )
        {
            Assert.All(AllSums(config, workers, memory), rank => Assert.All(kept.Zip(rank), pair =>
                {
                    Assert.True(
                        MemoryMarshal
                            .AsBytes<float>(pair.First.Gradient)
                            .SequenceEqual(MemoryMarshal.AsBytes<float>(pair.Second.Gradient))
                    );
                    Assert.Equal(pair.First.Losses, pair.Second.Losses);
                }));
        }
    }

    /// <summary>
    /// Checks the losses in float32, as in real training, and the gradients in float64. In float32, rounding could
    /// move an activation to the other side of a ReLU, and instance norms on small maps would amplify the difference.
    /// </summary>
    private static void Check(TrainingConfig config)
    {
        using var scope = NewDisposeScope();
        using var task = new UnpairedTask(config, UnpairedTrials.Waves, ComputeDevice.Cpu, float64);
        InitialWeights.Draw(task.State, config.Seed);
        task.Begin(Step);
        var sums = AllSums(config, 1)[0];
        var reference = new ReferenceDrit(config, UnpairedTrials.Waves, task, Step, float64);
        foreach (var (i, losses) in reference.Losses().Index())
        {
            var update = task.Updates[i];
            Assert.Equal(losses.Keys.Append(update.LossName).Distinct().Order(), sums[i].Losses.Keys.Order());
            Assert.All(losses, loss =>
                Assert.Equal(
                    loss.Value.item<double>(),
                    sums[i].Losses[loss.Key],
                    1e-5 * Math.Max(1, Math.Abs(loss.Value.item<double>()))
                )
            );
            var total = losses
                .Select(loss => loss.Value * TensorMemory.Float64([reference.Weight(loss.Key)])[0])
                .Aggregate(ReferenceNetworks.Sum);
            Assert.Equal(
                total.item<double>(),
                sums[i].Losses[update.LossName],
                1e-5 * Math.Max(1, Math.Abs(total.item<double>()))
            );
            var expected = ExactGradient.OfWhole(total, update.Trained, reference.Parameters);
            Assert.InRange(ExactGradient.Distance(expected, ExactGradient.OfShards(task, update)), 0, 1e-9);
            Assert.InRange(ExactGradient.Distance(expected, [.. sums[i].Gradient.Select(x => (double)x)]), 0, 0.1);
        }
    }

    /// <summary>Computes all updates of one step from the initial weights.</summary>
    /// <returns>The sums of each rank.</returns>
    private static PythonStepSums[][] AllSums(
        TrainingConfig config,
        int workers,
        ActivationMemory memory = ActivationMemory.AllShards
    ) => Ranks.Run(workers, communicator =>
        {
            using var task = TaskCatalog.Create(config, UnpairedTrials.Waves, ComputeDevice.Cpu);
            task.Begin(Step);
            return task
                .Updates.Select(
                    (update, i) =>
                    {
                        var sum = new UpdateRunner(task, communicator, memory).Run(update, i);
                        return new PythonStepSums(ComputeDevice.Read<float>(sum.Gradient), sum.Losses.Read());
                    }
                )
                .ToArray();
        });

    private sealed record PythonStepSums(float[] Gradient, IReadOnlyDictionary<string, double> Losses);
}
