using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Paired;

/// <summary>
/// Generates an image from an input image and a latent, such as a photo of a shoe from its outline. The networks are trained on pairs of an input
/// image and its target. Two architectures are available: BicycleGAN and pix2pix. BicycleGAN with DivCo's contrastive term is the second task in the
/// DivCo paper (Liu et al., CVPR 2021).
/// </summary>
internal sealed class PairedTask : GanTask
{
    private readonly PairedNetworks _networks;
    private readonly ShardBatch _batch;

    /// <exception cref="TrainingConfigException">The data set has fewer pairs than a step needs.</exception>
    public PairedTask(TrainingConfig config, ImagePairs pairs, ComputeDevice device)
        : base(config, pairs, device)
    {
        _networks = new PairedNetworks(this);
        NameNetwork(
            TrainedNetworks.Discriminator,
            _networks.DiscriminatorParameters,
            _networks.RandomDiscriminatorParameters
        );
        NameNetwork(TrainedNetworks.Encoder, _networks.EncoderParameters);
        Generating = [_networks.GeneratorParameters];
        _batch = new ShardBatch(this, _networks, pairs);
        Updates = [new PairedUpdate(this, _networks, _batch)];
    }

    public override Tensor? EncodeStyle(int condition, Tensor image) =>
        _networks.Encoder?.Forward(_networks.EncoderParameters!.Constants, image).Mean;

    public override IEnumerable<(int Stream, int Index)> ListRows(int step, int position) =>
        _batch.ListRows(step, position);

    protected override Tensor CallGenerator(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor input
    ) =>
        _networks.Generator.Forward(
            Find(state, _networks.Generator.Parameters)!.Constants,
            input.repeat(latents.Shape[0] / input.Shape[0], 1, 1, 1),
            Device.Upload(latents)
        );
}
