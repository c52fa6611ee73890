using DivCo.Training.Settings;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// The mode-seeking term of MSGAN (Mao et al., CVPR 2019): 1 / (r + 1e-5), where r is the mean absolute difference between two images of the same
/// condition, divided by the mean absolute difference between their latents. Both means are taken over the whole batch, so there is one ratio for
/// each batch, not one for each pair.
/// </summary>
[Objective(
    "mode_seeking",
    Weight = "lambda_ms",
    WeightHelp = "Weight of the mode-seeking term, the distance between images divided by the distance between their latents.",
    Paired = 0.01,
    Metric = "loss_ms",
    MetricHelp = "mode-seeking loss: lower if images of different latents differ more",
    ComparesCodes = true,
    Order = 2
)]
internal sealed class ModeSeekingLoss : DiversityTerm
{
    private static readonly Scalar Epsilon = 1e-5.ToScalar();
    private static readonly Scalar One = 1.ToScalar();

    /// <summary>Four numbers: the sum and the number of the absolute differences between images, then the same for latents.</summary>
    public override int Length => 4;

    public override Tensor Sums(ShardSamples samples)
    {
        var (images, latents) = samples.Code!(0);
        var (otherImages, otherLatents) = samples.Code(1);
        return cat([Distance.SumAndCount(images, otherImages), Distance.SumAndCount(latents, otherLatents)]);
    }

    public override Tensor Loss(Tensor sums)
    {
        // Latents are random numbers, so their difference needs no gradient.
        var ratio = Layers.Mean(Layers.Mean(sums[0], sums[1]), sums[2] / sums[3]);
        return ratio.add(Epsilon, One).reciprocal();
    }
}
