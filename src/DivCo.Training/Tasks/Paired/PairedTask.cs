using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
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
    private readonly ExportedLoss[] _losses;

    /// <exception cref="TrainingConfigException">The data set has fewer pairs than a step needs.</exception>
    public PairedTask(TrainingConfig config, ImagePairs pairs, ComputeDevice device)
        : base(device)
    {
        _terms = new DiversityTerms(config);
        (_config, _pairs) = (config, pairs);
        Grid = new ShardGrid(config.DataShards, config.NegativeShards);
        var shapes = LossInputs.Describe(config, pairs.ImageSize.Shape(pairs.InputChannels));
        _losses = [.. config.Losses.Select(loss => ExportedLoss.Open(loss, shapes, device))];
        _networks = new PairedNetworks(config, device);
        _latents = new ShardLatents(config, Grid, _terms.Contrast is not null, _terms.SecondCode);
        _batch = new ShardBatch(config, _networks, pairs, _latents, Grid, Inputs);
        Updates =
        [
            new PairedUpdate(config, _networks, _batch, _terms, new OwnLosses(_losses, "generator", config.BatchSize)),
        ];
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

    /// <summary>Uploads the input image of a pair to the device, [input channels, H, W].</summary>
    public static Tensor ConditionImage(ImagePairs pairs, int condition, ComputeDevice device)
    {
        var input = new HostTensor<float>(pairs.ImageSize.Shape(pairs.InputChannels));
        pairs.CopyCondition(condition, input.Values);
        return device.Upload(input);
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
        input ??= ConditionImage(condition).unsqueeze(0);
        return GenerateInCalls(_config.Model, Device.Upload(latents), rows =>
                _networks.Generator.Forward(parameters.Constants, input.repeat(rows.shape[0], 1, 1, 1), rows)
            )
            .MoveToOuterDisposeScope();
    }

    public override (int Least, int Multiple)? InputSides => _networks.Generator.InputSides;

    public override Tensor? EncodeStyle(int condition, Tensor image) =>
        _networks.Encoder?.Forward(_networks.EncoderParameters!.Constants, image).Mean;

    public override void Dispose()
    {
        Inputs.Dispose();
        _terms.Dispose();
        Array.ForEach(_losses, loss => loss.Dispose());
        _networks.Dispose();
    }
}
