using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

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
internal sealed class UnpairedTask : DomainTask
{
    private readonly TrainingConfig _config;
    private readonly UnpairedNetworks _networks;
    private readonly StepInputs _inputs;
    private readonly ShardCodes _codes;
    private readonly DiversityTerms _terms;
    private readonly Dictionary<int, AttributePass> _passes = [];

    /// <param name="type">The type of all tensors. Null for float32. Use float64 only to check arithmetic: updates need float32.</param>
    public UnpairedTask(TrainingConfig config, ImageDomains dataset, ComputeDevice device, ScalarType? type = null)
        : base(dataset, device)
    {
        _config = config;
        Grid = new ShardGrid(config.DataShards, config.NegativeShards);
        _networks = new UnpairedNetworks(config, device, type ?? float32);
        _inputs = new StepInputs(config, dataset, Grid, _networks, Inputs);
        _terms = new DiversityTerms(config);
        _codes = new ShardCodes(config, _terms, Grid, _networks, Inputs);
        var adversarial = new AdversarialLoss(config.Adversarial);
        var diversity = new DiversityUpdate(config, _networks, _inputs, _codes, _terms, adversarial);
        Updates =
            config.Unpaired!.Reconstruction == Reconstruction.Cycle
                ?
                [
                    new ImageDiscriminatorUpdate(
                        _networks,
                        _inputs,
                        adversarial,
                        [RandomLoss(Domain.A, "loss_d_a2"), RandomLoss(Domain.B, "loss_d_b2")]
                    ),
                    diversity,
                ]
                :
                [
                    .. Enumerable
                        .Range(0, config.Unpaired.ContentUpdates - 1)
                        .Select(update => new ContentDiscriminatorUpdate(_networks, _inputs, shard =>
                            ContentsOf(shard, update)
                        )),
                    new ImageDiscriminatorUpdate(
                        _networks,
                        _inputs,
                        adversarial,
                        [
                            EncodedLoss(Domain.A, "loss_d_a"),
                            EncodedLoss(Domain.B, "loss_d_b"),
                            RandomLoss(Domain.A, "loss_d_a2"),
                            RandomLoss(Domain.B, "loss_d_b2"),
                        ]
                    ),
                    new ContentDiscriminatorUpdate(_networks, _inputs, shard =>
                        (PassOf(shard)[Domain.A].Content, PassOf(shard)[Domain.B].Content)
                    ),
                    new TranslationUpdate(config, _networks, _inputs, adversarial, PassOf),
                    diversity,
                ];
    }

    public override ShardGrid Grid { get; }

    public override IReadOnlyList<GanUpdate> Updates { get; }

    public override IReadOnlyList<FlatTensors> State => _networks.State;

    public override IReadOnlyList<FlatTensors> Generating =>
        [_networks.ContentEncoderParameters, _networks.GeneratorParameters];

    public override int LatentDim => _config.Model.LatentDim;

    public override void Begin(int step)
    {
        ReleasePasses();
        _inputs.ReleaseNoise();
        Inputs.Begin(step);
    }

    public override int KindOf(int step) => _codes.ContrastedAt(step);

    public override void Release(int shard)
    {
        if (_passes.Remove(shard, out var pass))
        {
            pass.Dispose();
        }
    }

    public override Tensor Generate(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor? input = null
    )
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var encoder = state.Single(tensors => tensors.Layout == _networks.ContentEncoderParameters.Layout).Constants;
        var generator = state.Single(tensors => tensors.Layout == _networks.GeneratorParameters.Layout).Constants;
        input ??= ConditionImage(condition).unsqueeze(0);
        return GenerateInCalls(_config.Model, Device.Upload(latents), rows =>
                Translation.Generate(TargetOf(condition), encoder, generator, input, noise: null, rows)
            )
            .MoveToOuterDisposeScope();
    }

    /// <summary>A content is a quarter as large as its image, and needs at least two pixels in each direction.</summary>
    public override (int Least, int Multiple)? InputSides => (8, 4);

    public override Tensor? EncodeStyle(int condition, Tensor image) =>
        _networks.AttributeEncoderParameters is { } encoder
            ? AttributeEncoder.Forward(encoder.Constants, TargetOf(condition), image).Mean
            : null;

    public override void Dispose()
    {
        ReleasePasses();
        _inputs.ReleaseNoise();
        Inputs.Dispose();
        _terms.Dispose();
        _networks.Dispose();
    }

    private DiscriminatorLoss EncodedLoss(Domain domain, string loss) =>
        new(
            loss,
            (parameters, images) => _networks.Discriminators.ForwardEncoded(domain, parameters, images),
            shard => (PassOf(shard)[domain].Reals, PassOf(shard)[domain].Translated)
        );

    private DiscriminatorLoss RandomLoss(Domain domain, string loss) =>
        new(
            loss,
            (parameters, images) => _networks.Discriminators.ForwardRandom(domain, parameters, images),
            shard => (_inputs.OtherImages(domain, _inputs.SliceOf(shard)), Random(domain, shard))
        );

    private AttributePass PassOf(int shard)
    {
        if (!_passes.TryGetValue(shard, out var pass))
        {
            pass = new AttributePass(_networks, _inputs, _codes, shard);
            _passes.Add(shard, pass);
        }

        return pass;
    }

    /// <summary>Returns images of a domain that were generated with random latents, as input for the discriminators.</summary>
    private Tensor Random(Domain domain, int shard)
    {
        if (_config.Unpaired!.Reconstruction == Reconstruction.CrossCycle)
        {
            return PassOf(shard)[domain].Random;
        }

        using var _ = no_grad();
        var (slice, other) = (_inputs.SliceOf(shard), Translation.OtherDomain(domain));
        return Translation.Generate(
            domain,
            _networks.ContentEncoderParameters.Constants,
            _networks.GeneratorParameters.Constants,
            _inputs.Images(other, slice),
            _inputs.ContentNoise(other, EncoderCall.Originals, slice),
            _codes.Random(shard)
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
                .add(_inputs.ContentNoise(domain, EncoderCall.FirstContentUpdate + update, slice), Layers.One);
        }
    }

    private void ReleasePasses()
    {
        foreach (var pass in _passes.Values)
        {
            pass.Dispose();
        }

        _passes.Clear();
    }
}
