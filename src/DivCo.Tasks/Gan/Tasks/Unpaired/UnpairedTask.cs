using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>
/// Translates images between two domains, and needs no image pairs for training. The method is DRIT (Lee et al., ECCV 2018), the third task in the
/// DivCo paper (Liu et al., CVPR 2021). A translation keeps the content of the image, and gets its
/// appearance from the latent.
/// </summary>
/// <remarks>
/// With cross-cycle reconstruction, a step first trains the content discriminator (<c>content_updates</c> - 1 times), then the image discriminators,
/// and then the content discriminator once more. The next update trains the encoders and the generator on images with encoded attributes. The last
/// update trains the content encoder and the generator on images with random latents. With cycle reconstruction, a step trains only the image
/// discriminators, and then the content encoder and the generator on images with random latents.
/// </remarks>
internal sealed class UnpairedTask : GanTask
{
    private readonly ImageDomains _domains;
    private readonly UnpairedNetworks _networks;
    private readonly StepInputs _inputs;

    /// <inheritdoc/>
    public UnpairedTask(TrainingConfig config, ImageDomains dataset, ComputeDevice device, ScalarType? type = null)
        : base(config, dataset, device, type)
    {
        // With the contrastive term, the generator is judged on two images of each sample. Without extra_code, the second image is the first
        // negative. If some samples have no negatives, a second code takes its place. That includes a baseline in which the term has weight 0.
        var isBaseline = config.Terms.Contains(new ObjectiveTerm(Objectives.Contrastive.Name, Weight: 0));
        if (config.ContrastEvery > 1 || isBaseline)
        {
            Latents = new ShardLatents(config, Grid, Terms.Contrast is not null, SecondCode.Judged);
        }

        _domains = dataset;
        _networks = new UnpairedNetworks(this);
        _inputs = new StepInputs(this, dataset, _networks.ContentEncoder);
        NameNetwork(TrainedNetworks.Discriminator, _networks.DiscriminatorParameters);
        NameNetwork(TrainedNetworks.Encoder, _networks.AttributeEncoderParameters);
        NameNetwork(TrainedNetworks.ContentDiscriminator, _networks.ContentDiscriminatorParameters);
        Generating = [_networks.ContentEncoderParameters, _networks.GeneratorParameters];
        DiscriminatorLoss[] random = [RandomLoss(Domain.A, "loss_d_a2"), RandomLoss(Domain.B, "loss_d_b2")];
        var diversity = new DiversityUpdate(this, _networks, _inputs);
        if (!config.Unpaired!.EncodesAttributes)
        {
            Updates = [new ImageDiscriminatorUpdate(_networks, _inputs, Adversarial, random), diversity];
            return;
        }

        DiscriminatorLoss[] encoded = [EncodedLoss(Domain.A, "loss_d_a"), EncodedLoss(Domain.B, "loss_d_b")];
        Updates =
        [
            .. from update in Enumerable.Range(0, config.Unpaired.ContentUpdates - 1)
            select new ContentDiscriminatorUpdate(_networks, _inputs, shard => ContentsOf(shard, update)),
            new ImageDiscriminatorUpdate(_networks, _inputs, Adversarial, [.. encoded, .. random]),
            new ContentDiscriminatorUpdate(_networks, _inputs, shard =>
                (PassOf(shard)[Domain.A].Content, PassOf(shard)[Domain.B].Content)
            ),
            new TranslationUpdate(config, _networks, _inputs, Adversarial, PassOf),
            diversity,
        ];
    }

    /// <summary>A content is a quarter as large as its image, and needs at least two pixels in each direction.</summary>
    /// <inheritdoc cref="TaskCatalog.FindInputSides" path="/summary"/>
    public static (int Least, int Multiple) InputSides => (8, 4);

    public override Tensor? EncodeStyle(int condition, Tensor image) =>
        _networks.AttributeEncoderParameters is { } encoder
            ? AttributeEncoder.Forward(encoder.Constants, Translation.TargetOf(_domains, condition), image).Mean
            : null;

    public override IEnumerable<(int Stream, int Index)> ListRows(int step, int position) =>
        _inputs.ListRows(step, position);

    protected override Tensor CallGenerator(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor input
    ) =>
        Translation.Generate(
            Translation.TargetOf(_domains, condition),
            Find(state, _networks.ContentEncoderParameters.Layout)!.Constants,
            Find(state, _networks.GeneratorParameters.Layout)!.Constants,
            input,
            noise: null,
            Device.Upload(latents)
        );

    private DiscriminatorLoss EncodedLoss(Domain domain, string loss) =>
        new(loss, _networks.Discriminators.Encoded[(int)domain], shard =>
            (PassOf(shard)[domain].Reals, PassOf(shard)[domain].Translated)
        );

    private DiscriminatorLoss RandomLoss(Domain domain, string loss) =>
        new(loss, _networks.Discriminators.Random[(int)domain], shard =>
            (_inputs.OtherImages(domain, _inputs.SliceOf(shard)), Random(domain, shard))
        );

    private AttributePass PassOf(int shard) =>
        Cache(shard, nameof(AttributePass), () =>
            new AttributePass(_networks, _inputs, shard, reconstructs: Config.Unpaired!.LambdaL1 > 0)
        );

    /// <summary>Returns images of a domain that were generated with random latents, as input for the discriminators.</summary>
    private Tensor Random(Domain domain, int shard)
    {
        if (Config.Unpaired!.EncodesAttributes)
        {
            return PassOf(shard)[domain].Random;
        }

        using var _ = no_grad();
        var slice = _inputs.SliceOf(shard);
        var other = Translation.OtherDomain(domain);
        return Translation.Generate(
            domain,
            _networks.ContentEncoderParameters.Constants,
            _networks.GeneratorParameters.Constants,
            _inputs.Images(other, slice),
            _inputs.ContentNoise(other, EncoderCall.Originals, slice),
            _inputs.JudgedLatents(shard)
        );
    }

    /// <summary>Returns the contents of a batch that only one update of the content discriminator uses, with noise added.</summary>
    private (Tensor A, Tensor B) ContentsOf(int shard, int update)
    {
        using var _ = no_grad();
        return (Content(Domain.A), Content(Domain.B));

        Tensor Content(Domain domain)
        {
            var slice = _inputs.SliceOf(shard);
            return ContentEncoder
                .Forward(
                    _networks.ContentEncoderParameters.Constants,
                    domain,
                    _inputs.ContentImages(domain, update, slice)
                )
                .add(_inputs.ContentNoise(domain, EncoderCall.FirstContentUpdate + update, slice));
        }
    }
}
