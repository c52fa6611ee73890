using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Paired;

/// <summary>
/// Generates an image from an input image and a latent, such as a photo of a shoe from its outline. The networks are trained on pairs of an input
/// image and its target. Two architectures are available: BicycleGAN and pix2pix. BicycleGAN with DivCo's contrastive term is the second task in the
/// DivCo paper (Liu et al., CVPR 2021).
/// </summary>
internal sealed class PairedTask : GanTask
{
    private readonly TrainingConfig _config;
    private readonly ImagePairs _pairs;
    private readonly PairedNetworks _networks;
    private readonly ShardLatents _latents;
    private readonly ShardBatch _batch;
    private readonly DiversityTerms _terms;

    /// <exception cref="TrainingConfigException">The config doesn't fit the data set.</exception>
    public PairedTask(TrainingConfig config, ImagePairs pairs, ComputeDevice device)
        : base(device)
    {
        _terms = new DiversityTerms(config);
        Check(config, _terms, pairs);
        (_config, _pairs) = (config, pairs);
        Grid = new ShardGrid(config.DataShards, config.NegativeShards);
        _networks = new PairedNetworks(config, pairs.InputChannels, device);
        _latents = new ShardLatents(config, Grid, _terms.Contrast is not null, _terms.SecondCode);
        _batch = new ShardBatch(config, _networks, pairs, _latents, Grid, Inputs);
        Updates = [new PairedUpdate(config, _networks, _batch, _terms)];
    }

    public override ShardGrid Grid { get; }

    public override IReadOnlyList<GanUpdate> Updates { get; }

    public override IReadOnlyList<FlatTensors> State => _networks.State;

    public override IReadOnlyList<FlatTensors> Generating => [_networks.GeneratorParameters];

    /// <summary>Number of input images in the data set.</summary>
    public override int Conditions => _pairs.Count;

    public override int LatentDim => _config.Model.LatentDim;

    public override void Begin(int step) => Inputs.Begin(step);

    public override int KindOf(int step) => _latents.ContrastedAt(step);

    public override void Release(int shard)
    {
        // Nothing to release: a step has only one update, so a shard keeps no values for a later update.
    }

    public override Tensor ConditionImage(int condition) => ConditionImage(_pairs, condition, Device);

    /// <summary>
    /// Returns the input image of a pair, converted to the number of channels of generated images: colours are averaged to grey, or grey is repeated
    /// for each colour.
    /// </summary>
    /// <returns>[C, H, W].</returns>
    public static Tensor ConditionImage(ImagePairs pairs, int condition, ComputeDevice device)
    {
        using var scope = NewDisposeScope();
        var input = Input(pairs, condition, device);
        var image =
            input.shape[1] == pairs.Channels ? input
            : pairs.Channels == 1 ? input.mean([1], keepdim: true)
            : input.expand(1, pairs.Channels, input.shape[2], input.shape[3]);
        return image[0].contiguous().MoveToOuterDisposeScope();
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
        var parameters = state.Single(tensors => tensors.Layout == _networks.Generator.Parameters);
        input ??= Input(_pairs, condition, Device);
        return GenerateEachOnce(latents, rows =>
                _networks.Generator.Forward(parameters.Constants, input.repeat(rows.shape[0], 1, 1, 1), rows)
            )
            .MoveToOuterDisposeScope();
    }

    public override int? SizeMultiple => _config.Model.ImageSize;

    public override Tensor? EncodeStyle(int condition, Tensor image) =>
        _networks.Encoder?.Forward(_networks.EncoderParameters!.Constants, image).Mean;

    public override void Dispose()
    {
        Inputs.Dispose();
        _terms.Dispose();
        _networks.Dispose();
    }

    private static void Check(TrainingConfig config, DiversityTerms terms, ImagePairs pairs)
    {
        var hasEncoder = config.Paired!.Architecture != PairedArchitecture.Pix2Pix;
        if (
            !hasEncoder
            && (terms.EstimatesLatents || (terms.Contrast is not null && config.Paired.Encoder == PairedEncoder.Vae))
        )
        {
            throw new TrainingConfigException(
                "trial.model.architecture: this trial needs a network that estimates latents, which pix2pix doesn't have; use bicycle_gan."
            );
        }

        if (pairs.ImageSize != config.Model.ImageSize || pairs.Channels != config.Model.Channels)
        {
            throw new TrainingConfigException(
                $"trial.model: image_size {config.Model.ImageSize} and channels {config.Model.Channels} don't match data set {pairs.Name}, "
                    + $"which was opened with {pairs.ImageSize} and {pairs.Channels}; use the same values for both."
            );
        }

        if (
            terms.Contrast is not null
            && config.Paired.Encoder == PairedEncoder.Generator
            && pairs.InputChannels != pairs.Channels
        )
        {
            throw new TrainingConfigException(
                $"trial.encoder: the value generator needs conditions and images with the same number of channels, but in {pairs.Name} conditions have {pairs.InputChannels} "
                    + $"and images have {pairs.Channels}; use encoder: vae."
            );
        }
    }

    /// <summary>Uploads the input image of a pair to the device.</summary>
    /// <returns>[1, input channels, H, W].</returns>
    private static Tensor Input(ImagePairs pairs, int condition, ComputeDevice device)
    {
        var input = new HostTensor<float>(1, pairs.InputChannels, pairs.ImageSize, pairs.ImageSize);
        ((IConditionedImages)pairs).CopyCondition(condition, input.Values);
        return device.Upload(input);
    }
}
