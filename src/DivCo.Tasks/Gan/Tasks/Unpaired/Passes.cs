using DivCo.Tasks.Data;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>Translates images of one domain to the other: keeps their content and takes the appearance from latents.</summary>
internal static class Translation
{
    /// <summary>Generates translations.</summary>
    /// <param name="encoder">Parameters of the content encoder.</param>
    /// <param name="generator">Parameters of the generator.</param>
    /// <param name="domain">Domain of the generated images.</param>
    /// <param name="images">Images of the other domain, [samples, C, H, W].</param>
    /// <param name="noise">
    /// Noise in the shape of the contents. All latents of a sample share the same noise, so the sample's images differ only by their latents. Null
    /// for no noise, as in evaluation.
    /// </param>
    /// <param name="latents">[rows, latent dim].</param>
    /// <param name="order">Order of the latents. Null if there is one latent for each image, or several such groups one after the other.</param>
    /// <returns>[rows, C, H, W].</returns>
    public static Tensor Generate(
        Domain domain,
        IReadOnlyDictionary<string, Tensor> encoder,
        IReadOnlyDictionary<string, Tensor> generator,
        Tensor images,
        Tensor? noise,
        Tensor latents,
        LatentRows? order = null
    )
    {
        var content = ContentEncoder.Forward(encoder, OtherDomain(domain), images);
        content = noise is null ? content : Layers.Add(content, noise);
        return Generator.Forward(
            generator,
            domain,
            order?.Expand(content) ?? LatentRows.Repeat(content, latents.shape[0] / images.shape[0]),
            latents
        );
    }

    public static Domain OtherDomain(Domain domain) => (Domain)(1 - (int)domain);

    /// <summary>Returns the domain to which the image of a condition is translated.</summary>
    public static Domain TargetOf(ImageDomains domains, int condition) =>
        condition < domains.CountA ? Domain.B : Domain.A;
}

/// <summary>
/// The first part of DRIT's step, for a slice of the batch. It encodes each image as content and attribute, and generates images from the content of
/// one domain and the attribute of the other. Then it encodes the generated images and swaps contents and attributes again, which should reconstruct
/// the originals. The updates of the discriminators, the encoders and the generator share the result.
/// </summary>
internal sealed class AttributePass : IDisposable
{
    private static readonly Domain[] _both = [Domain.A, Domain.B];

    private readonly UnpairedNetworks _networks;
    private readonly StepInputs _inputs;
    private readonly int _slice;
    private readonly DomainImages[] _domains;

    public AttributePass(UnpairedNetworks networks, StepInputs inputs, int shard)
    {
        using var scope = NewDisposeScope();
        _networks = networks;
        _inputs = inputs;
        _slice = inputs.SliceOf(shard);
        var latents = inputs.JudgedLatents(shard);
        var reals = Array.ConvertAll(_both, domain => inputs.Images(domain, _slice));
        var own = Array.ConvertAll(_both, domain => Encode(domain, reals[(int)domain], EncoderCall.Originals));
        var made = Array.ConvertAll(_both, domain =>
            Generate(domain, own[(int)domain], own[(int)Translation.OtherDomain(domain)].Content, latents)
        );
        var again = Array.ConvertAll(_both, domain =>
            Encode(domain, made[(int)domain].Translated, EncoderCall.Translations)
        );
        _domains = Array.ConvertAll(_both, domain =>
        {
            var i = (int)domain;
            var content = again[(int)Translation.OtherDomain(domain)].Content;
            return new DomainImages(
                reals[i],
                own[i].Content,
                own[i].Mean,
                own[i].LogVariance,
                made[i].Translated,
                made[i].Rebuilt,
                made[i].Random,
                Generator.Forward(networks.GeneratorParameters.Leaves, domain, content, again[i].Attribute)
            );
        });
        foreach (var tensor in _domains.SelectMany(domain => domain.Tensors))
        {
            tensor.DetachFromDisposeScope();
        }
    }

    public DomainImages this[Domain domain] => _domains[(int)domain];

    public void Dispose()
    {
        foreach (var tensor in _domains.SelectMany(domain => domain.Tensors))
        {
            tensor.Dispose();
        }
    }

    private Parts Encode(Domain domain, Tensor images, int call)
    {
        var (mean, logVariance) = AttributeEncoder.Forward(
            _networks.AttributeEncoderParameters!.Leaves,
            domain,
            images
        );
        var content = ContentEncoder
            .Forward(_networks.ContentEncoderParameters.Leaves, domain, images)
            .add(_inputs.ContentNoise(domain, call, _slice), Layers.One);
        return new Parts(
            content,
            mean,
            logVariance,
            GaussianPrior.Sample(mean, logVariance, _inputs.AttributeNoise(domain, call, _slice))
        );
    }

    /// <summary>Generates all images of a domain in one call of the generator.</summary>
    private (Tensor Translated, Tensor Rebuilt, Tensor Random) Generate(
        Domain domain,
        Parts own,
        Tensor otherContent,
        Tensor latents
    )
    {
        var samples = _inputs.Samples;
        var images = Generator.Forward(
            _networks.GeneratorParameters.Leaves,
            domain,
            cat([otherContent, own.Content, LatentRows.Repeat(otherContent, latents.shape[0] / samples)]),
            cat([own.Attribute, own.Attribute, latents])
        );
        var parts = images.split([samples, samples, latents.shape[0]]);
        return (parts[0], parts[1], parts[2]);
    }

    private sealed record Parts(Tensor Content, Tensor Mean, Tensor LogVariance, Tensor Attribute);
}
