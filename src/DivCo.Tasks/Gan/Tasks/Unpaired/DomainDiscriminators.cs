using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>
/// DRIT's image discriminators. Each domain has a discriminator for images that were generated with random latents. With cross-cycle reconstruction,
/// each domain has a second discriminator, for images that were generated with the encoded attributes of other images.
/// </summary>
internal sealed class DomainDiscriminators
{
    public DomainDiscriminators(ModelConfig model, bool encoded)
    {
        Random = [new(model, "discriminator_a2"), new(model, "discriminator_b2")];
        Encoded = encoded ? [new(model, "discriminator_a"), new(model, "discriminator_b")] : [];
        Parameters = new TensorLayout(Encoded.Concat(Random).SelectMany(network => network.Parameters));
    }

    public TensorLayout Parameters { get; }

    /// <summary>The discriminators of images that were generated with the encoded attributes of other images, by domain.</summary>
    public ImageDiscriminator[] Encoded { get; }

    /// <summary>The discriminators of images that were generated with random latents, by domain.</summary>
    public ImageDiscriminator[] Random { get; }
}
