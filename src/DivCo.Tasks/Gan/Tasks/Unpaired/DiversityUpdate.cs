using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>
/// Trains generator and content encoder on translations with random latents, after all other updates of the step. Images are translated from A to B
/// and from B to A, with the same latents. The loss is low if translations look real to the discriminators, and if translations with different
/// latents differ. With cycle reconstruction, the loss also requires that translating an image back returns the original.
/// </summary>
/// <remarks>
/// Some terms compare features or estimated latents of the translations. These terms don't train the network that computes the features or latents.
/// If that is the content encoder, only the other terms of this update train it.
/// </remarks>
internal sealed class DiversityUpdate(GanTask task, UnpairedNetworks networks, StepInputs inputs)
    : ContrastiveUpdate(task, Directions)
{
    private const int Directions = 2;
    private const string Adversarial = nameof(Adversarial);
    private const string Cycle = nameof(Cycle);

    private static readonly Domain[] _both = [Domain.A, Domain.B];

    public override string LossName => "loss_g_random";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [networks.ContentEncoderParameters, networks.GeneratorParameters];

    protected override IReadOnlyList<string> SumNames { get; } =
    [Adversarial, Cycle, .. task.Terms.ListSumNames(Directions)];

    protected override int FeatureLength =>
        Config.Unpaired!.Encoder switch
        {
            UnpairedEncoder.Content => networks.ContentEncoder.FeatureLength,
            UnpairedEncoder.Attribute => Config.Model.LatentDim,
        };

    private bool HasCycleTerm => Config.Unpaired is { EncodesAttributes: false, LambdaL1: > 0 };

    public override ShardOutput Forward(int shard)
    {
        var slice = inputs.SliceOf(shard);
        var order = Task.RowsOf(shard);
        var latents = Task.DrawLatents(Task.Latents, shard);
        var reals = Array.ConvertAll(_both, domain => inputs.Images(domain, slice));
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
            order.HoldsQueries ? Pack(Sums(shard, order, reals, images, latents)) : null,
            order.Contrasted > 0 ? Rows(images, order) : null,
            []
        );
    }

    /// <summary>
    /// Returns the loss terms. Each is the sum of two means, one for each direction of translation. For mode seeking, it's the sum of two ratios.
    /// </summary>
    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> losses =
        [
            new("loss_adv_random", 1, means[Adversarial]),
            .. Task.Terms.Losses(means, Directions),
        ];
        if (HasCycleTerm)
        {
            losses.Add(new(MetricNames.LossCycle, Config.Unpaired!.LambdaL1, means[Cycle]));
        }

        return losses;
    }

    /// <summary>Returns the statistics of a shard that holds queries.</summary>
    /// <param name="images">The generated images of both domains, which share the latents.</param>
    private List<NamedSum> Sums(int shard, LatentRows order, Tensor[] reals, Tensor[] images, Tensor latents)
    {
        List<NamedSum> sums = [];
        if (HasCycleTerm)
        {
            var elements = Config.Model.Channels * Config.Model.ImageSize.Pixels;
            var distance = Reconstruct(inputs.SliceOf(shard), order, reals, images);
            sums.Add(new(Cycle, distance.div(elements), inputs.Samples));
        }

        var judged =
            AdversarialLossSum(shard, Domain.A, images[0], order)
            + AdversarialLossSum(shard, Domain.B, images[1], order);
        sums.Add(new(Adversarial, judged, inputs.Samples));
        return [.. sums, .. Shown(Domain.A), .. Shown(Domain.B)];

        IReadOnlyList<NamedSum> Shown(Domain domain) =>
            Task.Terms.Sums(
                new ShardSamples(
                    code => (order.Code(images[(int)domain], code), order.Code(latents, code)),
                    () => (EstimateLatents(domain, order.Queries(images[(int)domain])), order.Queries(latents))
                ),
                direction: (int)domain
            );
    }

    /// <summary>
    /// Returns the sum of the generator's adversarial losses on the images of the queries and of the second codes. If discriminators don't see
    /// second codes, the first negatives take their place, as in DivCo's released code. They are random latents too.
    /// </summary>
    private Tensor AdversarialLossSum(int shard, Domain domain, Tensor images, LatentRows order)
    {
        var rows =
            order.Second != SecondCode.Judged && order.Contrasted > 0
                ? cat([order.Queries(images), images.narrow(0, 2 * order.Samples, order.Samples)])
                : order.DiscriminatorRows(images);
        var maps = networks
            .Discriminators.Random[(int)domain]
            .Forward(networks.DiscriminatorParameters.Constants, inputs.Augment(shard, rows, real: false));
        return MultiScaleLoss.Sum(maps, Task.Adversarial.Generator);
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

    /// <summary>Translates the queries back to each domain with latent 0, and returns the sum of the absolute differences from its original images.</summary>
    private Tensor Reconstruct(int slice, LatentRows order, Tensor[] reals, Tensor[] translations) =>
        _both
            .Select(domain =>
            {
                var other = Translation.OtherDomain(domain);
                var images = order.Queries(translations[(int)other]);
                var noise = inputs.ContentNoise(other, EncoderCall.Translations, slice);
                var latents = Task.Device.Zeros([inputs.Samples, Task.LatentDim], Task.Type);
                return Distance.Sum(Translate(domain, images, noise, latents), reals[(int)domain]);
            })
            .Aggregate(add);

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

    private Tensor Features(Domain domain, Tensor images) =>
        Normalize(
            Config.Unpaired!.Encoder switch
            {
                UnpairedEncoder.Content => ContentEncoder.Features(
                    ContentEncoder.Forward(networks.ContentEncoderParameters.Constants, domain, images)
                ),
                UnpairedEncoder.Attribute => EstimateLatents(domain, images),
            }
        );

    private Tensor EstimateLatents(Domain domain, Tensor images) =>
        AttributeEncoder.Forward(networks.AttributeEncoderParameters!.Constants, domain, images).Mean;
}
