using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Paired;

/// <summary>
/// Computes the adversarial loss terms of the discriminators and of the generator. In each term, the gradient reaches only the networks that the term
/// trains.
/// </summary>
internal sealed class AdversarialTerms(PairedNetworks networks, AdversarialLoss adversarial)
{
    /// <summary>
    /// Adds the terms of BicycleGAN's two discriminators. D learns to distinguish images generated with encoded latents from their targets. D2 learns
    /// to distinguish images generated with random latents from targets of other pairs.
    /// </summary>
    /// <param name="judged">Images generated with random latents.</param>
    public void AddBicycleGan(ShardImages images, Tensor judged, Tensor otherTargets, ShardSums sums)
    {
        Add(
            networks.Discriminator,
            networks.DiscriminatorParameters,
            images.Encoded!,
            images.Targets,
            (Quantity.EncodedCost, Quantity.Real, Quantity.Fake),
            sums
        );
        Add(
            networks.RandomDiscriminator!,
            networks.RandomDiscriminatorParameters!,
            judged,
            otherTargets,
            (Quantity.RandomCost, Quantity.OtherReal, Quantity.RandomFake),
            sums
        );
    }

    /// <summary>Adds the terms of pix2pix's only discriminator, which sees each condition together with its image.</summary>
    /// <param name="judged">Generated images, [samples, C, H, W], or [2 * samples, C, H, W] with <c>extra_code</c>.</param>
    public void AddPix2Pix(ShardImages images, Tensor judged, ShardSums sums) =>
        Add(
            networks.Discriminator,
            networks.DiscriminatorParameters,
            cat([LatentRows.Repeat(images.Inputs, judged.shape[0] / images.Inputs.shape[0]), judged], 1),
            cat([images.Inputs, images.Targets], 1),
            (Quantity.EncodedCost, Quantity.Real, Quantity.Fake),
            sums
        );

    private void Add(
        PatchDiscriminator discriminator,
        FlatTensors parameters,
        Tensor fakes,
        Tensor reals,
        (Quantity Cost, Quantity Real, Quantity Fake) terms,
        ShardSums sums
    )
    {
        sums.Add(
            terms.Cost,
            MultiScaleLoss.Sum(discriminator.Forward(parameters.Constants, fakes), adversarial.Generator),
            fakes.shape[0]
        );
        var (real, fake) = DiscriminatorLosses.Sum(
            images => discriminator.Forward(parameters.Leaves, images),
            reals,
            fakes,
            adversarial
        );
        sums.Add(terms.Real, real, reals.shape[0]);
        sums.Add(terms.Fake, fake, fakes.shape[0]);
    }
}

/// <summary>
/// BicycleGAN's patch discriminator, which consists of two stacks of convolutions. One rates the full image. The other rates the image at half the
/// size, and has half as many feature maps. For images of 256 pixels or more, the first three convolutions of a stack halve the size. For smaller
/// images, only the first two convolutions do. Two convolutions with stride 1 follow. The last convolution returns one logit for each patch of 70 x
/// 70 pixels, or 34 x 34 pixels for smaller images.
/// </summary>
/// <param name="name">Name of the network in checkpoints. BicycleGAN has two of these networks.</param>
/// <param name="channels">Number of channels of the input: those of an image, or those of an image and its condition together.</param>
internal sealed class PatchDiscriminator(ModelConfig model, string name, long channels)
{
    public const int Scales = 2;

    private const int LargeImage = 256;
    private readonly int _halvings = Halvings(model);

    public TensorLayout Parameters { get; } =
        new(
            Enumerable
                .Range(0, Scales)
                .SelectMany(scale =>
                {
                    var width = Math.Max(1, model.Width >> scale);
                    long[] maps =
                    [
                        channels,
                        .. Enumerable.Range(0, Halvings(model) + 1).Select(i => (long)width << Math.Min(i, 3)),
                        1,
                    ];
                    return Enumerable
                        .Range(1, maps.Length - 1)
                        .SelectMany(layer =>
                            Convolution.Xavier(
                                Layer(name, scale, layer),
                                [maps[layer], maps[layer - 1], 4, 4],
                                maps[layer]
                            )
                        );
                })
        );

    /// <summary>Rates each patch of the images as real or generated.</summary>
    /// <param name="images">[rows, channels, H, W].</param>
    /// <returns>A map of logits for each scale, [rows, 1, h, w].</returns>
    public Tensor[] Forward(IReadOnlyDictionary<string, Tensor> parameters, Tensor images)
    {
        var maps = new Tensor[Scales];
        for (var scale = 0; scale < Scales; scale++)
        {
            maps[scale] = Judge(parameters, scale, images);
            images = scale < Scales - 1 ? Layers.Halve(images) : images;
        }

        return maps;
    }

    private static int Halvings(ModelConfig model) => model.ImageSize.Shorter >= LargeImage ? 3 : 2;

    private static string Layer(string name, int scale, int layer) => $"{name}.scale{scale}.layer{layer}";

    private Tensor Judge(IReadOnlyDictionary<string, Tensor> parameters, int scale, Tensor x)
    {
        var last = _halvings + 2;
        for (var layer = 1; layer < last; layer++)
        {
            x = Layers.Convolve(parameters, Layer(name, scale, layer), x, stride: layer <= _halvings ? 2 : 1);
            x = Layers.LeakyRelu(layer == 1 ? x : Layers.Normalize(x));
        }

        return Layers.Convolve(parameters, Layer(name, scale, last), x);
    }
}
