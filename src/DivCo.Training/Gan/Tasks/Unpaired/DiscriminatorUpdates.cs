using DivCo.Training.Settings;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Gan.Unpaired;

/// <summary>
/// Trains the content discriminator to predict the domain of an image from its encoded content. The content encoder gets no gradient.
/// </summary>
/// <param name="contents">Returns the contents of a shard's samples, separately for the domains A and B.</param>
internal sealed class ContentDiscriminatorUpdate(
    UnpairedNetworks networks,
    StepInputs inputs,
    Func<int, (Tensor A, Tensor B)> contents
) : GanUpdate
{
    private const int Sum = 0,
        Samples = 1;
    private static readonly AdversarialLoss _bce = new(AdversarialForm.Bce);

    public override string LossName => "loss_content_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.ContentDiscriminatorParameters!];

    public override int StatisticsLength => 2;

    public override ShardOutput Forward(int shard)
    {
        var (a, b) = contents(shard);
        var discriminator = networks.ContentDiscriminator;
        var parameters = networks.ContentDiscriminatorParameters!.Leaves;
        var (ofB, ofA) = DiscriminatorLosses.Sum(
            both => [discriminator.Forward(parameters, both)],
            reals: b.detach(),
            fakes: a,
            _bce
        );
        var sum = Layers.Add(ofA, ofB);
        return new ShardOutput(stack([sum, Layers.Number(sum, inputs.Samples)]), Rows: null, []);
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics) =>
        [new(LossName, 1, Layers.Mean(statistics[Sum], statistics[Samples]))];
}

/// <summary>Trains the image discriminators on real and generated images. The generator gets no gradient. The discriminators share no weights.</summary>
internal sealed class ImageDiscriminatorUpdate(
    UnpairedNetworks networks,
    StepInputs inputs,
    AdversarialLoss adversarial,
    IReadOnlyList<DiscriminatorLoss> discriminatorLosses
) : GanUpdate
{
    public override string LossName => "loss_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.DiscriminatorParameters];

    public override int StatisticsLength => discriminatorLosses.Count + 1;

    public override ShardOutput Forward(int shard)
    {
        Tensor[] costs = [.. discriminatorLosses.Select(loss => SumLosses(loss, shard))];
        return new ShardOutput(stack([.. costs, Layers.Number(costs[0], inputs.Samples)]), Rows: null, []);
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var means = Layers
            .Mean(statistics.narrow(0, 0, discriminatorLosses.Count), statistics[discriminatorLosses.Count])
            .unbind();
        return [.. discriminatorLosses.Zip(means, (loss, mean) => new LossTerm(loss.Name, 1, mean))];
    }

    /// <summary>
    /// Returns the sum of the losses on real images and on generated images. If a sample has several generated images, their losses are averaged.
    /// </summary>
    private Tensor SumLosses(DiscriminatorLoss loss, int shard)
    {
        var (reals, fakes) = loss.Images(shard);
        using var latents = (fakes.shape[0] / reals.shape[0]).ToScalar();
        var (real, fake) = DiscriminatorLosses.Sum(
            images => loss.Network.Forward(networks.DiscriminatorParameters.Leaves, images),
            inputs.Augment(shard, reals, real: true),
            inputs.Augment(shard, fakes, real: false),
            adversarial
        );
        return real.add(fake.div(latents), Layers.One);
    }
}
