using System.Runtime.InteropServices;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.Paired;

/// <summary>
/// Tests that gradients and losses, summed over all shards, equal those that BicycleGAN's released code computes for the whole batch.
/// </summary>
public sealed class GradientTests
{
    private const int Step = 3;

    public static TheoryData<int, int, string, NetworkArchitecture, PairedEncoder> Grids =>
        new()
        {
            { 1, 1, nameof(Terms.DivCo), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 4, 1, nameof(Terms.DivCo), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 2, 2, nameof(Terms.DivCoWithExtraCode), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 1, 4, nameof(Terms.DivCo), NetworkArchitecture.BicycleGan, PairedEncoder.Vae },
            { 2, 1, nameof(Terms.None), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 2, 1, nameof(Terms.ModeSeeking), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 4, 1, nameof(Terms.LatentRegression), NetworkArchitecture.BicycleGan, PairedEncoder.Generator },
            { 2, 2, nameof(Terms.All), NetworkArchitecture.BicycleGan, PairedEncoder.Vae },
            { 2, 1, nameof(Terms.BaselinesWithoutExtraCode), NetworkArchitecture.BicycleGan, PairedEncoder.Vae },
            { 1, 1, nameof(Terms.None), NetworkArchitecture.Pix2Pix, PairedEncoder.Generator },
            { 2, 1, nameof(Terms.ModeSeeking), NetworkArchitecture.Pix2Pix, PairedEncoder.Generator },
            { 2, 2, nameof(Terms.DivCo), NetworkArchitecture.Pix2Pix, PairedEncoder.Generator },
        };

    [Theory]
    [MemberData(nameof(Grids))]
    public void Gradients_and_losses_are_those_of_the_whole_batch(
        int data,
        int negatives,
        string terms,
        NetworkArchitecture architecture,
        PairedEncoder encoder
    ) =>
        Check(
            PairedTrials.Config(data, negatives).With(architecture).With(encoder).With(Terms.Named(terms)),
            PairedTrials.Waves
        );

    [Theory]
    [InlineData(1, nameof(Terms.DivCoWithExtraCode), NetworkArchitecture.BicycleGan, PairedEncoder.Vae)]
    [InlineData(2, nameof(Terms.DivCo), NetworkArchitecture.Pix2Pix, PairedEncoder.Generator)]
    public void Some_of_the_conditions_are_contrasted_and_count_for_all(
        int data,
        string terms,
        NetworkArchitecture architecture,
        PairedEncoder encoder
    ) =>
        Check(
            PairedTrials.Config(data).With(architecture).With(encoder).With(Terms.Named(terms)) with
            {
                ContrastEvery = 2,
            },
            PairedTrials.Waves
        );

    [Fact]
    public void Without_a_latent_pix2pix_is_deterministic() =>
        Check(
            PairedTrials.Config(2, 1).With(Terms.NoneWithoutExtraCode) with
            {
                Model = PairedTrials.Config().Model with { Architecture = NetworkArchitecture.Pix2Pix, LatentDim = 0 },
            },
            PairedTrials.Waves
        );

    [Fact]
    public void Gradients_are_right_with_grey_inputs_coloured_images_sums_and_raw_features() =>
        Check(
            PairedTrials.Config(2, 2).With(PairedEncoder.Vae) with
            {
                Model = PairedTrials.Config().Model with { Channels = 3, InputChannels = 1 },
                ContrastiveReduction = Reduction.Sum,
                FeatureNorm = false,
            },
            new WavePairs(1, 3)
        );

    [Theory]
    [MemberData(nameof(Grids))]
    [Trait("speed", "long")]
    public void Every_placement_and_a_second_pass_give_the_same_bits(
        int data,
        int negatives,
        string terms,
        NetworkArchitecture architecture,
        PairedEncoder encoder
    )
    {
        var config = PairedTrials.Config(data, negatives).With(architecture).With(encoder).With(Terms.Named(terms));
        var alone = Sums(config, PairedTrials.Waves);
        foreach (var workers in Enumerable.Range(1, data * negatives))
        {
            foreach (var memory in Enum.GetValues<ActivationMemory>())
            {
                Assert.All(AllSums(config, PairedTrials.Waves, workers, memory), rank =>
                {
                    Assert.True(
                        MemoryMarshal
                            .AsBytes<float>(alone.Gradient)
                            .SequenceEqual(MemoryMarshal.AsBytes<float>(rank.Gradient))
                    );
                    Assert.Equal(alone.Losses, rank.Losses);
                });
            }
        }
    }

    private static void Check(TrainingConfig config, ImagePairs pairs)
    {
        using var scope = NewDisposeScope();
        using var task = TaskCatalog.Create(config, pairs, ComputeDevice.Cpu);
        var (losses, gradients) = new ReferenceBicycle(config, pairs, task, Step).Step();
        var sums = Sums(config, pairs);
        Assert.Equal(losses.Keys.Order(), sums.Losses.Keys.Order());
        Assert.All(losses, loss =>
            Assert.Equal(loss.Value, sums.Losses[loss.Key], 1e-5 * Math.Max(1, Math.Abs(loss.Value)))
        );

        var start = 0;
        foreach (var tensors in task.Updates[0].Trained)
        {
            // Compare each network separately, because their gradients differ by orders of magnitude.
            var error = 0.0;
            var norm = 0.0;
            for (var i = 0; i < tensors.Layout.Tensors.Count; i++)
            {
                var expected = gradients[tensors.Layout.Tensors[i].Name];
                var actual = sums.Gradient.AsSpan(start + tensors.Layout.Offsets[i], expected.Length).ToArray();
                error += expected.Zip(actual, (x, y) => (x - y) * (x - y)).Sum();
                norm += expected.Sum(x => x * x);
            }

            Assert.True(norm > 0, tensors.Layout.Tensors[0].Name);
            Assert.InRange(Math.Sqrt(error / norm), 0, 1e-5);
            start += tensors.Layout.Length;
        }
    }

    private static (float[] Gradient, IReadOnlyDictionary<string, double> Losses) Sums(
        TrainingConfig config,
        ImagePairs pairs
    ) => AllSums(config, pairs, 1, ActivationMemory.AllShards)[0];

    private static (float[] Gradient, IReadOnlyDictionary<string, double> Losses)[] AllSums(
        TrainingConfig config,
        ImagePairs pairs,
        int workers,
        ActivationMemory memory
    ) => Ranks.Run(workers, communicator =>
        {
            using var task = TaskCatalog.Create(config, pairs, ComputeDevice.Cpu);
            task.Begin(Step);
            var sum = new UpdateRunner(task, communicator, memory).Run(task.Updates[0], 0);
            return (ComputeDevice.Read<float>(sum.Gradient), sum.Losses.Read());
        });
}
