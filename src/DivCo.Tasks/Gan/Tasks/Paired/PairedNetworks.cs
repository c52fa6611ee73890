using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan.Paired;

/// <summary>The networks of the paired task. All their tensors are trained: there are no running statistics, because they use instance norm.</summary>
internal sealed class PairedNetworks
{
    public PairedNetworks(GanTask task)
    {
        var model = task.Config.Model;
        var isPix2Pix = BuiltInGan.Of(task.Config).Scheme == GanScheme.Pix2Pix;
        var judged = isPix2Pix ? model.InputChannels + model.Channels : model.Channels;
        Generator = new UNet(model);
        Encoder = isPix2Pix ? null : new ResNetEncoder(model);
        Discriminator = new PatchDiscriminator(model, "discriminator", judged);
        RandomDiscriminator = isPix2Pix ? null : new PatchDiscriminator(model, "discriminator2", model.Channels);
        GeneratorParameters = task.Allocate(Generator.Parameters);
        EncoderParameters = task.AllocateIfAny(Encoder?.Parameters);
        DiscriminatorParameters = task.Allocate(Discriminator.Parameters);
        RandomDiscriminatorParameters = task.AllocateIfAny(RandomDiscriminator?.Parameters);
    }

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
}
