using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Paired;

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
    public void Add(int shard, ShardImages images, Tensor judged, Func<Tensor> otherTargets, List<NamedSum> sums)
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
            Add(
                random,
                networks.RandomDiscriminatorParameters!,
                ofFakes.Apply(judged),
                ofReals.Apply(otherTargets()),
                second,
                sums
            );
        }

        Tensor WithInputs(Tensor rows, ShardAugmentation augmentation)
        {
            var inputs = augmentation.ApplyToConditions(images.Inputs);
            return cat([LatentRows.Repeat(inputs, rows.Shape[0] / inputs.Shape[0]), augmentation.Apply(rows)], 1);
        }
    }

    private void Add(
        PatchDiscriminator discriminator,
        FlatTensors parameters,
        Tensor fakes,
        Tensor reals,
        (string Cost, string Real, string Fake) terms,
        List<NamedSum> sums
    )
    {
        var cost = MultiScaleLoss.Sum(discriminator.Forward(parameters.Constants, fakes), task.Adversarial.Generator);
        sums.Add(new(terms.Cost, cost, fakes.Shape[0]));
        var (real, fake) = DiscriminatorLosses.Sum(
            images => discriminator.Forward(parameters.Leaves, images),
            reals,
            fakes,
            task.Adversarial
        );
        sums.Add(new(terms.Real, real, reals.Shape[0]));
        sums.Add(new(terms.Fake, fake, fakes.Shape[0]));
    }
}
