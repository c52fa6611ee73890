using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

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
    private const string Adversarial = nameof(Adversarial);
    private const string Content = nameof(Content);
    private const string Self = nameof(Self);
    private const string Cycle = nameof(Cycle);
    private const string ContentNorm = nameof(ContentNorm);
    private const string Kl = nameof(Kl);
    private static readonly AdversarialLoss _bce = new(AdversarialForm.Bce);

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [networks.ContentEncoderParameters, networks.AttributeEncoderParameters!, networks.GeneratorParameters];

    protected override IReadOnlyList<string> SumNames { get; } = [Adversarial, Content, Self, Cycle, ContentNorm, Kl];

    public override ShardOutput Forward(int shard)
    {
        var pass = passes(shard);
        var a = OfDomain(shard, Domain.A, pass[Domain.A]);
        var b = OfDomain(shard, Domain.B, pass[Domain.B]);
        var sums = a.Keys.Select(name => new NamedSum(name, a[name] + b[name], inputs.Samples));
        return new ShardOutput(Pack([.. sums]), Rows: null, []);
    }

    /// <summary>Returns the loss terms, each a mean over samples.</summary>
    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means) =>
        [
            new("loss_adv", 1, means[Adversarial]),
            new("loss_content", 1, means[Content]),
            .. CreateReconstructionTerms(means),
            new("loss_content_norm", config.Unpaired!.LambdaKl, means[ContentNorm]),
            new("loss_kl", config.Unpaired.LambdaKl, means[Kl]),
        ];

    private LossTerm[] CreateReconstructionTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        var weight = config.Unpaired!.LambdaL1;
        return weight > 0 ? [new("loss_self", weight, means[Self]), new("loss_cycle", weight, means[Cycle])] : [];
    }

    /// <summary>
    /// Returns the sums over a domain's samples, by name. Absolute differences and squares are averaged over the elements of a sample.
    /// </summary>
    private Dictionary<string, Tensor> OfDomain(int shard, Domain domain, DomainImages pass)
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
        var pixels = Layers.Number(content, pass.Reals.NumberOfElements / inputs.Samples);
        var elements = Layers.Number(content, pass.Content.NumberOfElements / inputs.Samples);
        var sums = new Dictionary<string, Tensor>
        {
            [Adversarial] = MultiScaleLoss.Sum(maps, adversarial.Generator),
            [Content] = _bce.Confusion(content),
            [ContentNorm] = GaussianPrior.SquaredNorm(pass.Content) / elements,
            [Kl] = GaussianPrior.Divergence(pass.Mean, pass.LogVariance),
        };
        if (pass is { Rebuilt: { } rebuilt, Cycled: { } cycled })
        {
            sums[Self] = Distance.Sum(rebuilt, pass.Reals) / pixels;
            sums[Cycle] = Distance.Sum(cycled, pass.Reals) / pixels;
        }

        return sums;
    }
}
