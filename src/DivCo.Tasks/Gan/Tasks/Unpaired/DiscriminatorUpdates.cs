using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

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
    private static readonly AdversarialLoss _bce = new(AdversarialForm.Bce);

    public override string LossName => "loss_content_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.ContentDiscriminatorParameters!];

    protected override IReadOnlyList<string> SumNames => [LossName];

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
        var sum = ofA + ofB;
        return new ShardOutput(Pack([new(LossName, sum, inputs.Samples)]), Rows: null, []);
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means) =>
        [new(LossName, 1, means[LossName])];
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

    protected override IReadOnlyList<string> SumNames { get; } = [.. discriminatorLosses.Select(loss => loss.Name)];

    public override ShardOutput Forward(int shard)
    {
        var sums = discriminatorLosses.Select(loss => new NamedSum(loss.Name, SumLosses(loss, shard), inputs.Samples));
        return new ShardOutput(Pack([.. sums]), Rows: null, []);
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means) =>
        [.. SumNames.Select(name => new LossTerm(name, 1, means[name]))];

    /// <summary>
    /// Returns the sum of the losses on real images and on generated images. If a sample has several generated images, their losses are averaged.
    /// </summary>
    private Tensor SumLosses(DiscriminatorLoss loss, int shard)
    {
        var (reals, fakes) = loss.Images(shard);
        var latents = fakes.Shape[0] / reals.Shape[0];
        var (real, fake) = DiscriminatorLosses.Sum(
            images => loss.Network.Forward(networks.DiscriminatorParameters.Leaves, images),
            inputs.Augment(shard, reals, real: true),
            inputs.Augment(shard, fakes, real: false),
            adversarial
        );
        return real + (fake / latents);
    }
}
