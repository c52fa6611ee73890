using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Paired;

/// <summary>
/// Computes the adversarial loss terms of the discriminators and of the generator. In each term, the gradient reaches only the networks that the term
/// trains.
/// </summary>
internal sealed class AdversarialTerms(GanTask task, PairedNetworks networks)
{
    /// <summary>
    /// Adds the terms of a shard. Pix2pix's only discriminator sees each condition together with its image. In BicycleGAN, D learns to distinguish
    /// images generated with encoded latents from their targets. D2 learns to distinguish images generated with random latents from targets of
    /// other pairs.
    /// </summary>
    /// <param name="judged">Images generated with random latents, [samples, C, H, W], or [2 * samples, C, H, W] with <c>extra_code</c>.</param>
    public void Add(int shard, ShardImages images, Tensor judged, Func<Tensor> otherTargets, ShardSums sums)
    {
        var ofFakes = task.DrawAugmentation(shard, real: false);
        var ofReals = task.DrawAugmentation(shard, real: true);
        var fakes = images.Encoded is null ? WithInputs(judged, ofFakes) : ofFakes.Apply(images.Encoded);
        var reals = images.Encoded is null ? WithInputs(images.Targets, ofReals) : ofReals.Apply(images.Targets);
        var first = (Quantity.EncodedCost, Quantity.Real, Quantity.Fake);
        Add(networks.Discriminator, networks.DiscriminatorParameters, fakes, reals, first, sums);
        if (networks.RandomDiscriminator is { } random)
        {
            var second = (Quantity.RandomCost, Quantity.OtherReal, Quantity.RandomFake);
            Add(random, networks.RandomDiscriminatorParameters!, ofFakes.Apply(judged), ofReals.Apply(otherTargets()), second, sums);
        }

        Tensor WithInputs(Tensor rows, ShardAugmentation augmentation)
        {
            var inputs = augmentation.ApplyToConditions(images.Inputs);
            return cat([LatentRows.Repeat(inputs, rows.shape[0] / inputs.shape[0]), augmentation.Apply(rows)], 1);
        }
    }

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
            MultiScaleLoss.Sum(discriminator.Forward(parameters.Constants, fakes), task.Adversarial.Generator),
            fakes.shape[0]
        );
        var (real, fake) = DiscriminatorLosses.Sum(
            images => discriminator.Forward(parameters.Leaves, images),
            reals,
            fakes, task.Adversarial);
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
            from scale in Enumerable.Range(0, Scales)
            let width = (long)Math.Max(1, model.Width >> scale)
            let maps = (long[])[channels, .. Enumerable.Range(0, Halvings(model) + 1).Select(i => width << i), 1]
            from i in Enumerable.Range(1, maps.Length - 1)
            from tensor in Convolution.Xavier(Layer(name, scale, i), [maps[i], maps[i - 1], 4, 4], maps[i])
            select tensor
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
