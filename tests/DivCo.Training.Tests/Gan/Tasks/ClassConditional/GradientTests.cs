using System.Runtime.InteropServices;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.ClassConditional;

/// <summary>Tests that gradients and losses, summed over all shards, equal those of a single autograd graph for the whole step.</summary>
/// <remarks>
/// The close comparisons use libtorch's kernels on both sides. With other rounding, about one value in a million lands on the other side of a ReLU,
/// and each such value changes a small network's gradient by up to a percent.
/// </remarks>
public sealed class GradientTests
{
    private const int Step = 3;

    public static TheoryData<int, int, Norm, string> Grids =>
        new()
        {
            { 1, 1, Norm.None, nameof(Terms.DivCo) },
            { 4, 1, Norm.None, nameof(Terms.DivCo) },
            { 8, 1, Norm.None, nameof(Terms.DivCo) },
            { 1, 2, Norm.None, nameof(Terms.DivCo) },
            { 1, 5, Norm.None, nameof(Terms.DivCo) },
            { 2, 5, Norm.None, nameof(Terms.DivCo) },
            { 2, 2, Norm.Instance, nameof(Terms.DivCo) },
            { 1, 1, Norm.Batch, nameof(Terms.DivCo) },
            { 4, 1, Norm.Batch, nameof(Terms.DivCo) },
            { 2, 2, Norm.Batch, nameof(Terms.DivCo) },
            { 2, 2, Norm.Batch, nameof(Terms.None) },
            { 4, 1, Norm.None, nameof(Terms.None) },
            { 2, 1, Norm.Batch, nameof(Terms.NoneWithoutExtraCode) },
            { 2, 1, Norm.Batch, nameof(Terms.BaselinesWithoutExtraCode) },
            { 1, 1, Norm.None, nameof(Terms.ModeSeeking) },
            { 4, 1, Norm.Batch, nameof(Terms.ModeSeeking) },
            { 4, 1, Norm.None, nameof(Terms.LatentRegression) },
            { 2, 1, Norm.Batch, nameof(Terms.LatentRegression) },
            { 4, 1, Norm.Instance, nameof(Terms.ModeSeekingAndLatentRegression) },
            { 2, 5, Norm.None, nameof(Terms.DivCoWithExtraCode) },
            { 2, 2, Norm.Batch, nameof(Terms.DivCoAndModeSeeking) },
            { 2, 5, Norm.None, nameof(Terms.DivCoAndLatentRegression) },
            { 2, 5, Norm.None, nameof(Terms.All) },
            { 2, 2, Norm.Batch, nameof(Terms.All) },
        };

    [Theory]
    [MemberData(nameof(Grids))]
    [Trait("speed", "slow")]
    public void Gradients_and_losses_are_those_of_the_whole_batch(int data, int negatives, Norm norm, string terms) =>
        Check(TestTrials.Config(data, negatives, norm).With(Terms.Named(terms)), float32);

    [Fact]
    public void Float32_is_enough() => Check(TestTrials.Config(4, 5, Norm.None), float64);

    [Theory]
    [InlineData(Norm.None)]
    [InlineData(Norm.Instance)]
    [InlineData(Norm.Batch)]
    public void Our_own_kernels_give_the_same_losses_and_nearly_the_same_gradients(Norm norm) =>
        Check(TestTrials.Config(2, 2, norm).With(Terms.Named(nameof(Terms.All))), float64, usesOwnKernels: true);

    [Fact]
    public void Gradients_are_right_with_sums_raw_features_and_no_head() =>
        Check(
            TestTrials.Config(2, 2, Norm.None) with
            {
                ContrastiveReduction = Reduction.Sum,
                FeatureNorm = false,
                EncoderHead = EncoderHead.None,
                Tau = 1,
            },
            float32
        );

    [Theory]
    [InlineData(1, 1, 4, nameof(Terms.DivCo))]
    [InlineData(4, 1, 3, nameof(Terms.DivCoWithExtraCode))]
    [InlineData(1, 1, 3, nameof(Terms.All))]
    [InlineData(2, 5, 4, nameof(Terms.DivCo))]
    [Trait("speed", "slow")]
    public void Some_of_the_conditions_are_contrasted_and_count_for_all(
        int data,
        int negatives,
        int every,
        string terms
    ) =>
        Check(
            TestTrials.Config(data, negatives, Norm.None).With(Terms.Named(terms)) with
            {
                ContrastEvery = every,
            },
            float32
        );

    [Theory]
    [InlineData(Norm.None)]
    [InlineData(Norm.Instance)]
    [Trait("speed", "slow")]
    public void The_grid_changes_nothing_but_rounding(Norm norm)
    {
        var whole = SumWithLibTorch(TestTrials.Config(1, 1, norm));
        foreach (var (data, negatives) in ((int, int)[])[(2, 1), (8, 1), (1, 2), (1, 5), (4, 10)])
        {
            var sharded = SumWithLibTorch(TestTrials.Config(data, negatives, norm));
            Assert.All(whole.Zip(sharded), pair =>
                Assert.InRange(Distance(pair.First.Gradient, pair.Second.Gradient), 0, 1e-5)
            );
            Assert.All(whole.Zip(sharded), pair =>
                Assert.All(pair.First.Losses, loss => Assert.Equal(loss.Value, pair.Second.Losses[loss.Key], 1e-6))
            );
        }
    }

    [Theory]
    [InlineData(1, 2, Norm.Instance)]
    [InlineData(1, 5, Norm.None)]
    [InlineData(2, 5, Norm.None)]
    [InlineData(2, 2, Norm.Batch)]
    [Trait("speed", "slow")]
    public void Every_placement_of_a_grid_gives_the_same_bits(int data, int negatives, Norm norm)
    {
        var config = TestTrials.Config(data, negatives, norm);
        var alone = Sums(config);
        foreach (var workers in Enumerable.Range(2, (data * negatives) - 1))
        {
            Assert.All(AllSums(config, workers), rank => SameBits(alone, rank));
        }
    }

    [Fact]
    public void Every_placement_gives_the_same_bits_where_shards_are_smaller_than_contrast_every()
    {
        var config = TestTrials.Config(8, 1, Norm.Batch) with { ContrastEvery = Step };
        var alone = Sums(config);
        Assert.Contains("loss_contra", alone[1].Losses);
        Assert.All((int[])[2, 3, 8], workers => Assert.All(AllSums(config, workers), rank => SameBits(alone, rank)));
        Assert.All(AllSums(config, 2, ActivationMemory.OneShard), rank => SameBits(alone, rank));
        Assert.DoesNotContain("loss_contra", Sums(config with { ContrastEvery = 64 })[1].Losses);
    }

    public static TheoryData<int, int, Norm, string> RecomputedGrids =>
        new()
        {
            { 1, 5, Norm.None, nameof(Terms.DivCo) },
            { 4, 1, Norm.None, nameof(Terms.DivCo) },
            { 1, 5, Norm.Instance, nameof(Terms.DivCo) },
            { 2, 2, Norm.Instance, nameof(Terms.DivCo) },
            { 4, 1, Norm.Batch, nameof(Terms.DivCo) },
            { 2, 5, Norm.Batch, nameof(Terms.DivCo) },
            { 2, 2, Norm.Batch, nameof(Terms.None) },
            { 4, 1, Norm.Batch, nameof(Terms.ModeSeeking) },
            { 4, 1, Norm.Batch, nameof(Terms.LatentRegression) },
            { 2, 5, Norm.Instance, nameof(Terms.All) },
        };

    [Theory]
    [MemberData(nameof(RecomputedGrids))]
    [Trait("speed", "long")]
    public void Shards_computed_again_for_their_backward_give_the_same_bits(
        int data,
        int negatives,
        Norm norm,
        string terms
    )
    {
        var config = TestTrials.Config(data, negatives, norm).With(Terms.Named(terms));
        var kept = Sums(config);
        Assert.All((int[])[1, 2, 3, data * negatives], workers =>
            Assert.All(AllSums(config, workers, ActivationMemory.OneShard), rank => SameBits(kept, rank))
        );
    }

    private static void SameBits(PythonStepSums[] expected, PythonStepSums[] actual)
    {
        foreach (var (one, other) in expected.Zip(actual))
        {
            Assert.True(
                MemoryMarshal.AsBytes<float>(one.Gradient).SequenceEqual(MemoryMarshal.AsBytes<float>(other.Gradient))
            );
            Assert.True(
                MemoryMarshal
                    .AsBytes<float>(one.NormStatistics)
                    .SequenceEqual(MemoryMarshal.AsBytes<float>(other.NormStatistics))
            );
            Assert.Equal(one.Losses, other.Losses);
        }
    }

    private static void Check(TrainingConfig config, ScalarType type, bool usesOwnKernels = false)
    {
        using var scope = NewDisposeScope();
        using var task = TaskCatalog.Create(config, TestTrials.Modes, ComputeDevice.Cpu);
        var sums = usesOwnKernels ? Sums(config) : SumWithLibTorch(config);
        var reference = new ReferenceGan(config, TestTrials.Modes, task, Step, type);

        var loss = reference.DiscriminatorLoss();
        Compare(loss, [.. task.Updates[0].Trained]);
        Assert.Equal(loss.item<double>(), sums[0].Losses["loss_d"], 1e-5);

        var terms = reference.GeneratorTerms();
        var total = reference.GeneratorLoss();
        Compare(total, [.. task.Updates[1].Trained]);
        Assert.Equal(
            ["loss_g", .. terms.Keys.Order(StringComparer.Ordinal)],
            sums[1].Losses.Keys.OrderBy(name => name == "loss_g" ? "" : name, StringComparer.Ordinal)
        );
        Assert.Equal(total.item<double>(), sums[1].Losses["loss_g"], 1e-5 * Math.Max(1, total.item<double>()));
        foreach (var (name, (_, value)) in terms)
        {
            var reported = sums[1].Losses[name] * (name == "loss_contra" ? ContrastShare(config) : 1);
            Assert.Equal(value.item<double>(), reported, 1e-5 * Math.Max(1, value.item<double>()));
        }

        void Compare(Tensor value, FlatTensors[] trained)
        {
            var rest = sums[trained[0] == task.Updates[0].Trained[0] ? 0 : 1].Gradient;
            var names = trained.SelectMany(tensors => tensors.Layout.Tensors, (_, tensor) => tensor.Name).ToArray();
            var gradients = names
                .Zip(autograd.grad([value], [.. names.Select(name => reference.Parameters[name])]))
                .ToDictionary();
            foreach (var layout in trained.Select(tensors => tensors.Layout))
            {
                var expected = new float[layout.Length];
                for (var i = 0; i < layout.Tensors.Count; i++)
                {
                    TensorMemory
                        .Floats(gradients[layout.Tensors[i].Name].to(float32).contiguous())
                        .CopyTo(expected.AsSpan(layout.Offsets[i]));
                }

                Assert.InRange(Distance(expected, rest[..layout.Length]), 0, usesOwnKernels ? 2e-2 : 1e-5);
                rest = rest[layout.Length..];
            }
        }
    }

    /// <summary>
    /// Returns the factor by which the reported contrastive loss counts in the total loss. The factor isn't
    /// always 1, because the reported loss is the mean over only those samples that the contrastive term uses.
    /// </summary>
    private static double ContrastShare(TrainingConfig config) =>
        (double)config.ContrastEvery
        / config.BatchSize
        * Enumerable.Range(0, config.BatchSize).Count(sample => TestTrials.IsContrasted(config, Step, sample));

    /// <summary>Returns the norm of the difference, relative to the norm of the expected gradient.</summary>
    private static double Distance(float[] expected, float[] actual) =>
        Math.Sqrt(
            expected.Zip(actual, (x, y) => ((double)x - y) * ((double)x - y)).Sum() / expected.Sum(x => (double)x * x)
        );

    /// <summary>Computes both updates of one step from the initial weights, on one rank.</summary>
    private static PythonStepSums[] Sums(TrainingConfig config) => AllSums(config, workers: 1)[0];

    private static PythonStepSums[] SumWithLibTorch(TrainingConfig config) =>
        AllSums(config, workers: 1, usesOwnKernels: false)[0];

    /// <returns>The sums of each rank.</returns>
    private static PythonStepSums[][] AllSums(
        TrainingConfig config,
        int workers,
        ActivationMemory memory = ActivationMemory.AllShards,
        bool usesOwnKernels = true
    ) => Ranks.Run(workers, communicator =>
        {
            OwnOperators.Replacement = usesOwnKernels ? null : [];
            using var task = TaskCatalog.Create(config, TestTrials.Modes, ComputeDevice.Cpu);
            task.Begin(Step);
            return task
                .Updates.Select(
                    (update, i) =>
                    {
                        var sum = new UpdateRunner(task, communicator, memory).Run(update, i);
                        return new PythonStepSums(
                            ComputeDevice.Read<float>(sum.Gradient),
                            [.. sum.NormStatistics.SelectMany(ComputeDevice.Read<float>)],
                            sum.Losses.Read()
                        );
                    }
                )
                .ToArray();
        });

    private sealed record PythonStepSums(
        float[] Gradient,
        float[] NormStatistics,
        IReadOnlyDictionary<string, double> Losses
    );
}
