using DivCo.Losses;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary><see cref="ModeSeeking"/> as a term of the built-in tasks. Both distances are means over all shards.</summary>
internal sealed class ModeSeekingTerm : DiversityTerm
{
    private const string ImageDistance = nameof(ImageDistance);
    private const string LatentDistance = nameof(LatentDistance);

    public override IReadOnlyList<string> SumNames => [ImageDistance, LatentDistance];

    public override IReadOnlyList<NamedSum> Sums(ShardSamples samples)
    {
        var (images, latents) = samples.Code!(0);
        var (otherImages, otherLatents) = samples.Code(1);
        return [Distance.Sum(ImageDistance, images, otherImages), Distance.Sum(LatentDistance, latents, otherLatents)];
    }

    // Latents are random numbers, so their difference needs no gradient.
    public override Tensor Loss(IReadOnlyDictionary<string, Tensor> means) =>
        ModeSeeking.FromDistances(means[ImageDistance], means[LatentDistance].detach());
}
