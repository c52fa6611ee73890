using DivCo.Collectives.Shards;
using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

/// <summary>
/// Trains generator and content encoder on translations with random latents, after all other updates of the step. Images are translated from A to B
/// and from B to A, with the same latents. The loss is low if translations look real to the discriminators, and if translations with different
/// latents differ. With cycle reconstruction, the loss also requires that translating an image back returns the original.
/// </summary>
/// <remarks>
/// Some terms compare features or estimated latents of the translations. These terms don't train the network that computes the features or latents.
/// If that is the content encoder, only the other terms of this update train it.
/// </remarks>
internal sealed class DiversityUpdate(
    TrainingConfig config,
    UnpairedNetworks networks,
    StepInputs inputs,
    ShardCodes codes,
    DiversityTerms terms,
    AdversarialLoss adversarial
) : GanUpdate
{
    private static readonly Domain[] _both = [Domain.A, Domain.B];
    private readonly DiversitySums _sums = new(config, networks, inputs, terms, adversarial);

    public override string LossName => "loss_g_random";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [networks.ContentEncoderParameters, networks.GeneratorParameters];

    public override int StatisticsLength => _sums.Length;

    public override ContrastiveLoss? Contrast => terms.Contrast;

    public override double ContrastShare => codes.ContrastShare;

    public override bool Includes(ShardGrid grid, int shard) => HasSliceTerm || grid.NegativeOf(shard) == 0;

    public override int RowsLength(int shard) => 2 * codes.RowsOf(shard).ContrastCount * FeatureLength;

    private int FeatureLength =>
        config.Unpaired!.Encoder == UnpairedEncoder.Content
            ? networks.ContentEncoder.FeatureLength
            : config.Model.LatentDim;

    public override ShardOutput Forward(int shard)
    {
        var (slice, order) = (inputs.SliceOf(shard), codes.RowsOf(shard));
        var (latents, reals) = (codes.All(shard), Array.ConvertAll(_both, domain => inputs.Images(domain, slice)));
        var images = Array.ConvertAll(_both, domain =>
        {
            var other = Translation.OtherDomain(domain);
            return Translate(
                domain,
                reals[(int)other],
                inputs.ContentNoise(other, EncoderCall.Diversity, slice),
                latents,
                order
            );
        });
        return new ShardOutput(
            order.HoldsQueries ? Sums(slice, order, reals, images, latents) : null,
            order.Contrasted > 0 ? Rows(images, order) : null,
            []
        );
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics) => _sums.Terms(statistics);

    /// <summary>Returns the contrastive term: its mean over all translations from A to B, plus its mean over all translations from B to A.</summary>
    public override LossTerm? SliceTerm(Tensor statistics, Tensor rows) =>
        terms.Contrast?.CreateTerm(rows, queries: statistics[DiversitySums.Samples]);

    private Tensor Sums(int slice, LatentRows order, Tensor[] reals, Tensor[] images, Tensor latents)
    {
        var back =
            config.Unpaired!.Reconstruction == Reconstruction.Cycle
                ? Reconstruct(reals, other =>
                    (order.Queries(images[(int)other]), inputs.ContentNoise(other, EncoderCall.Translations, slice))
                )
                : Layers.Number(latents, 0);
        var same =
            config.Unpaired.LambdaIdentity > 0
                ? Reconstruct(reals, other => (reals[(int)Translation.OtherDomain(other)], null))
                : Layers.Number(latents, 0);
        return _sums.Compute(images, latents, order, back, same);
    }

    private Tensor Translate(Domain domain, Tensor images, Tensor? noise, Tensor latents, LatentRows? order = null) =>
        Translation.Generate(
            domain,
            networks.ContentEncoderParameters.Leaves,
            networks.GeneratorParameters.Leaves,
            images,
            noise,
            latents,
            order
        );

    /// <summary>Translates images to each domain with latent 0, and returns the sum of the absolute differences from its original images.</summary>
    /// <param name="sources">Returns the images that are translated from a domain, and the noise of their contents.</param>
    private Tensor Reconstruct(Tensor[] reals, Func<Domain, (Tensor Images, Tensor? Noise)> sources) =>
        _both
            .Select(domain =>
            {
                var (images, noise) = sources(Translation.OtherDomain(domain));
                var latents = networks.Device.Zeros([inputs.Samples, config.Model.LatentDim], networks.Type);
                return Distance.Sum(Translate(domain, images, noise, latents), reals[(int)domain]);
            })
            .Aggregate(Layers.Add);

    /// <summary>
    /// Returns the features in the order of <see cref="LatentRows.Contrast"/>: queries, positives, first negatives and so on. In each of these
    /// groups, domain A comes before domain B.
    /// </summary>
    private Tensor Rows(Tensor[] images, LatentRows order)
    {
        var blocks = order.ContrastCount / order.Contrasted;
        var features = _both.Select(domain =>
            Features(domain, order.Contrast(images[(int)domain])).view(blocks, order.Contrasted, -1)
        );
        return cat([.. features], 1).flatten(0, 1);
    }

    private Tensor Features(Domain domain, Tensor images)
    {
        var features =
            config.Unpaired!.Encoder == UnpairedEncoder.Content
                ? ContentEncoder.Features(
                    ContentEncoder.Forward(networks.ContentEncoderParameters.Constants, domain, images)
                )
                : AttributeEncoder.Forward(networks.AttributeEncoderParameters!.Constants, domain, images).Mean;
        return config.FeatureNorm ? FeatureNormalization.Apply(features) : features;
    }
}

/// <summary>The sums from which the terms of <see cref="DiversityUpdate"/> are computed, except the contrastive term.</summary>
internal sealed class DiversitySums(
    TrainingConfig config,
    UnpairedNetworks networks,
    StepInputs inputs,
    DiversityTerms terms,
    AdversarialLoss adversarial
)
{
    public const int Samples = 0;

    private const int Adversarial = 1,
        Cycle = 2,
        Identity = 3,
        Diversity = 4;

    public int Length => Diversity + (2 * terms.Length);

    /// <summary>Computes the sums of a shard.</summary>
    /// <param name="images">Images of both domains.</param>
    /// <param name="latents">The latents that the images were generated from. Both domains share them.</param>
    /// <param name="order">The order of latents and images.</param>
    /// <param name="back">The sum of the absolute differences between images and their cycle reconstructions.</param>
    /// <param name="same">The same for images that were translated to their own domain.</param>
    public Tensor Compute(Tensor[] images, Tensor latents, LatentRows order, Tensor back, Tensor same)
    {
        var adversarialSum = Layers.Add(
            AdversarialLossSum(Domain.A, images[0], order),
            AdversarialLossSum(Domain.B, images[1], order)
        );
        var sums = stack([Layers.Number(latents, inputs.Samples), adversarialSum, back, same]);
        return terms.Length == 0 ? sums : cat([sums, Shown(Domain.A), Shown(Domain.B)]);

        Tensor Shown(Domain domain) =>
            terms.Sums(
                new ShardSamples(
                    latents,
                    code => (order.Code(images[(int)domain], code), order.Code(latents, code)),
                    () => (EstimateLatents(domain, order.Queries(images[(int)domain])), order.Queries(latents))
                )
            )!;
    }

    /// <summary>
    /// Returns the loss terms. Each is the sum of two means, one for each direction of translation. For mode seeking, it's the sum of two ratios.
    /// </summary>
    public IReadOnlyList<LossTerm> Terms(Tensor statistics)
    {
        var samples = statistics[Samples];
        List<LossTerm> losses = [new("loss_adv_random", 1, Layers.Mean(statistics[Adversarial], samples))];
        if (terms.Length > 0)
        {
            losses.AddRange(
                terms.Losses(
                    statistics.narrow(0, Diversity, terms.Length),
                    statistics.narrow(0, Diversity + terms.Length, terms.Length)
                )
            );
        }

        using var elements = (config.Model.Channels * config.Model.ImageSize.Pixels).ToScalar();
        if (config.Unpaired!.Reconstruction == Reconstruction.Cycle)
        {
            losses.Add(
                new(
                    MetricNames.LossCycle,
                    config.Unpaired.LambdaL1,
                    Layers.Mean(statistics[Cycle].div(elements), samples)
                )
            );
        }

        if (config.Unpaired.LambdaIdentity > 0)
        {
            losses.Add(
                new(
                    MetricNames.LossIdentity,
                    config.Unpaired.IdentityWeight,
                    Layers.Mean(statistics[Identity].div(elements), samples)
                )
            );
        }

        return losses;
    }

    /// <summary>
    /// Returns the sum of the generator's adversarial losses on the images of the queries and of the second codes. If discriminators don't see
    /// second codes, the first negatives take their place, as in DivCo's released code. They are random latents too.
    /// </summary>
    private Tensor AdversarialLossSum(Domain domain, Tensor images, LatentRows order)
    {
        var rows =
            order.Second != SecondCode.Judged && order.Contrasted > 0
                ? cat([order.Queries(images), images.narrow(0, 2 * order.Samples, order.Samples)])
                : order.DiscriminatorRows(images);
        return MultiScaleLoss.Sum(
            networks.Discriminators.ForwardRandom(domain, networks.DiscriminatorParameters.Constants, rows),
            adversarial.Generator
        );
    }

    /// <summary>Estimates the latents of the images that were generated with the queries.</summary>
    private Tensor EstimateLatents(Domain domain, Tensor queries) =>
        AttributeEncoder.Forward(networks.AttributeEncoderParameters!.Constants, domain, queries).Mean;
}
