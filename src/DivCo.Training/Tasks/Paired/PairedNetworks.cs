using DivCo.Training.Config;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.Paired;

internal sealed class PairedNetworks : IDisposable
{
    public PairedNetworks(TrainingConfig config, ComputeDevice device)
    {
        Device = device;
        var model = config.Model;
        Generator = new UNet(model);
        GeneratorParameters = new FlatTensors(Generator.Parameters, device);
        var isPix2Pix = config.Paired!.Architecture == PairedArchitecture.Pix2Pix;
        var judged = isPix2Pix ? model.InputChannels + model.Channels : model.Channels;
        Discriminator = new PatchDiscriminator(model, "discriminator", judged);
        DiscriminatorParameters = new FlatTensors(Discriminator.Parameters, device);
        if (!isPix2Pix)
        {
            RandomDiscriminator = new PatchDiscriminator(model, "discriminator2", model.Channels);
            RandomDiscriminatorParameters = new FlatTensors(RandomDiscriminator.Parameters, device);
            Encoder = new ResNetEncoder(model);
            EncoderParameters = new FlatTensors(Encoder.Parameters, device);
        }
    }

    public ComputeDevice Device { get; }

    public UNet Generator { get; }

    public FlatTensors GeneratorParameters { get; }

    /// <summary>
    /// The first discriminator, D. In BicycleGAN, it rates images generated with encoded latents. In pix2pix, it's the only discriminator, and rates
    /// each image together with its condition.
    /// </summary>
    public PatchDiscriminator Discriminator { get; }

    public FlatTensors DiscriminatorParameters { get; }

    /// <summary>The second discriminator, D2, which rates images generated with random latents. Null for pix2pix.</summary>
    public PatchDiscriminator? RandomDiscriminator { get; }

    public FlatTensors? RandomDiscriminatorParameters { get; }

    /// <summary>The encoder, E, which encodes an image as a normal distribution of latents. Null for pix2pix.</summary>
    public ResNetEncoder? Encoder { get; }

    public FlatTensors? EncoderParameters { get; }

    /// <summary>
    /// The tensors of all networks. All of them are trained: there are no running statistics, because the networks use instance norm.
    /// </summary>
    public IReadOnlyList<FlatTensors> State =>
        [
            .. new[]
            {
                GeneratorParameters,
                EncoderParameters,
                DiscriminatorParameters,
                RandomDiscriminatorParameters,
            }.OfType<FlatTensors>(),
        ];

    public void Dispose()
    {
        foreach (var tensors in State)
        {
            tensors.Dispose();
        }
    }
}
