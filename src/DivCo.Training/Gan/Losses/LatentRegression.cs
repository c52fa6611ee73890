using DivCo.Training.Settings;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// Latent regression, as in BicycleGAN (Zhu et al., NeurIPS 2017) and DRIT (Lee et al., ECCV 2018). A network estimates the latents of images. The
/// loss is the mean absolute difference between the estimated and the true latents.
/// </summary>
[Objective(
    "latent_regression",
    Weight = "lambda_z",
    WeightHelp = "Weight of the latent regression term, the error of the latent that is recovered from an image.",
    Default = 0.5,
    Unpaired = 10,
    Metric = "loss_latent",
    MetricHelp = "error of a latent that is recovered from its image",
    EstimatesLatents = true,
    Order = 3
)]
internal sealed class LatentRegression : DiversityTerm
{
    /// <summary>Two numbers: the sum of the absolute differences, and how many there are.</summary>
    public override int Length => 2;

    public override Tensor Sums(ShardSamples samples)
    {
        var (found, drawn) = samples.Latents();
        return Distance.SumAndCount(found, drawn);
    }

    public override Tensor Loss(Tensor sums) => Layers.Mean(sums[0], sums[1]);
}
