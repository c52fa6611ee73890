using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// Computes two more outputs from the discriminator's last feature maps, called its trunk. One is the feature vector that the contrastive term
/// compares: the trunk itself or a random projection of it. The other is an estimate of the latents that images were generated from. The projection
/// and the estimate are each computed by one convolution over the whole trunk.
/// </summary>
/// <param name="trunk">Shape of one image's trunk, [C, H, W].</param>
internal sealed class FeatureHeads(ModelConfig model, long[] trunk, EncoderHead head)
{
    private const string Projection = "discriminator.encoder_head";
    private const string LatentHead = "discriminator.latent_head";

    /// <summary>Layout of the projection's weights. They are drawn once and never trained, so weight decay doesn't change them either.</summary>
    public TensorLayout Frozen { get; } =
        head switch
        {
            EncoderHead.None => new([]),
            EncoderHead.Projection => new(Convolution.Parameters(Projection, [model.FeatureDim, .. trunk])),
        };

    /// <summary>
    /// Layout of the weights that estimate latents. They are trained with the generator. The weights of the trunk get no gradient from the estimate.
    /// </summary>
    public TensorLayout LatentHeadParameters { get; } =
        new(Convolution.Parameters(LatentHead, [model.LatentDim, .. trunk]));

    /// <summary>F: number of features of an image.</summary>
    public int FeatureLength =>
        checked(
            (int)(Frozen.Tensors.Count == 0 ? trunk.Aggregate(1L, (product, size) => product * size) : model.FeatureDim)
        );

    /// <summary>Returns true for the name of a tensor of these heads.</summary>
    public static bool Owns(string tensor) =>
        tensor.StartsWith($"{Projection}.", StringComparison.Ordinal)
        || tensor.StartsWith($"{LatentHead}.", StringComparison.Ordinal);

    /// <summary>Returns the features that the contrastive term compares.</summary>
    /// <param name="frozen">The projection's weights, in the layout of <see cref="Frozen"/>.</param>
    /// <param name="trunk">[rows, C, H, W].</param>
    /// <returns>[rows, features], not normalised.</returns>
    public Tensor Features(IReadOnlyDictionary<string, Tensor> frozen, Tensor trunk) =>
        (
            Frozen.Tensors.Count == 0
                ? trunk
                : Layers.Convolve(trunk, frozen[$"{Projection}.weight"], frozen[$"{Projection}.bias"])
        ).flatten(1);

    /// <summary>Estimates the latents that images were generated from.</summary>
    /// <param name="head">Weights in the layout of <see cref="LatentHeadParameters"/>.</param>
    /// <param name="trunk">[rows, C, H, W].</param>
    /// <returns>[rows, latent dim].</returns>
    public static Tensor EstimateLatents(IReadOnlyDictionary<string, Tensor> head, Tensor trunk) =>
        Layers.Convolve(trunk, head[$"{LatentHead}.weight"], head[$"{LatentHead}.bias"]).flatten(1);
}
