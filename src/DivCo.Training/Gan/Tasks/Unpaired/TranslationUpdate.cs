using DivCo.Training.Settings;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan.Unpaired;

/// <summary>
/// Trains encoders and generator on the images of <see cref="AttributePass"/>. The loss is low if translations look real, if contents don't reveal
/// their domain, and if images can be reconstructed. Each image is reconstructed twice: from its own content and attribute, and from the contents and
/// attributes of translated images. Two more terms keep the contents small and the attributes normally distributed.
/// </summary>
internal sealed class TranslationUpdate(
    TrainingConfig config,
    UnpairedNetworks networks,
    StepInputs inputs,
    AdversarialLoss adversarial,
    Func<int, AttributePass> passes
) : GanUpdate
{
    private const int Adversarial = 0,
        Content = 1,
        Self = 2,
        Cycle = 3,
        ContentNorm = 4,
        Kl = 5,
        Samples = 6;
    private static readonly AdversarialLoss _bce = new(AdversarialForm.Bce);

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [networks.ContentEncoderParameters, networks.AttributeEncoderParameters!, networks.GeneratorParameters];

    public override int StatisticsLength => 7;

    public override ShardOutput Forward(int shard)
    {
        var pass = passes(shard);
        var a = OfDomain(shard, Domain.A, pass[Domain.A]);
        var b = OfDomain(shard, Domain.B, pass[Domain.B]);
        return new ShardOutput(cat([Layers.Add(a, b), Layers.Number(a, inputs.Samples).view(1)]), Rows: null, []);
    }

    /// <summary>Returns the loss terms, each a mean over samples.</summary>
    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var means = Layers.Mean(statistics.narrow(0, 0, Samples), statistics[Samples]).unbind();
        return
        [
            new("loss_adv", 1, means[Adversarial]),
            new("loss_content", 1, means[Content]),
            new("loss_self", config.Unpaired!.LambdaL1, means[Self]),
            new("loss_cycle", config.Unpaired.LambdaL1, means[Cycle]),
            new("loss_content_norm", config.Unpaired.LambdaKl, means[ContentNorm]),
            new("loss_kl", config.Unpaired.LambdaKl, means[Kl]),
        ];
    }

    /// <summary>
    /// Returns the sums over a domain's samples, in the order of the constants from <see cref="Adversarial"/> to <see cref="Kl"/>. Absolute
    /// differences and squares are averaged over the elements of a sample.
    /// </summary>
    private Tensor OfDomain(int shard, Domain domain, DomainImages pass)
    {
        var discriminator = networks.Discriminators.Encoded[(int)domain];
        var maps = discriminator.Forward(
            networks.DiscriminatorParameters.Constants,
            inputs.Augment(shard, pass.Translated, real: false)
        );
        var content = networks.ContentDiscriminator.Forward(
            networks.ContentDiscriminatorParameters!.Constants,
            pass.Content
        );
        double pixels = pass.Reals.NumberOfElements / inputs.Samples;
        double elements = pass.Content.NumberOfElements / inputs.Samples;
        var sums = stack([
            MultiScaleLoss.Sum(maps, adversarial.Generator),
            _bce.Confusion(content),
            Distance.Sum(pass.Rebuilt, pass.Reals),
            Distance.Sum(pass.Cycled, pass.Reals),
            GaussianPrior.SquaredNorm(pass.Content),
            GaussianPrior.Divergence(pass.Mean, pass.LogVariance),
        ]);
        return sums / Layers.Numbers(sums, [1, 1, pixels, pixels, elements, 1]);
    }
}
