using DivCo.Images;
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
        content = noise is null ? content : content + noise;
        return Generator.Forward(generator, domain, content, latents, order);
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

    /// <param name="reconstructs">False if no loss term needs the reconstructions.</param>
    public AttributePass(UnpairedNetworks networks, StepInputs inputs, int shard, bool reconstructs)
    {
        using var scope = NewDisposeScope();
        _networks = networks;
        _inputs = inputs;
        _slice = inputs.SliceOf(shard);
        var latents = inputs.JudgedLatents(shard);
        var reals = Array.ConvertAll(_both, domain => inputs.Images(domain, _slice));
        var own = Array.ConvertAll(_both, domain => Encode(domain, reals[(int)domain], EncoderCall.Originals));
        var shared = Generator.RunSharedBlock(Weights, cat([own[0].Content, own[1].Content])).chunk(2);
        var made = Array.ConvertAll(_both, domain =>
            Generate(
                domain,
                reconstructs ? shared[(int)domain] : null,
                shared[(int)Translation.OtherDomain(domain)],
                own[(int)domain].Attribute,
                latents
            )
        );
        var cycled = reconstructs ? TranslateBack(Array.ConvertAll(made, images => images.Translated)) : null;
        _domains = Array.ConvertAll(_both, domain =>
        {
            var i = (int)domain;
            return new DomainImages(
                reals[i],
                own[i].Content,
                own[i].Mean,
                own[i].LogVariance,
                made[i].Translated,
                made[i].Rebuilt,
                made[i].Random,
                cycled?[i]
            );
        });
        foreach (var tensor in _domains.SelectMany(domain => domain.Tensors))
        {
            tensor.DetachFromDisposeScope();
        }
    }

    public DomainImages this[Domain domain] => _domains[(int)domain];

    private IReadOnlyDictionary<string, Tensor> Weights => _networks.GeneratorParameters.Leaves;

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
            .add(_inputs.ContentNoise(domain, call, _slice));
        return new Parts(
            content,
            mean,
            logVariance,
            GaussianPrior.Sample(mean, logVariance, _inputs.AttributeNoise(domain, call, _slice))
        );
    }

    /// <summary>Generates all images of a domain in one call of the generator.</summary>
    /// <param name="own">The domain's contents after the generator's shared block. Null to rebuild no image.</param>
    /// <param name="other">The same for the other domain.</param>
    private Images Generate(Domain domain, Tensor? own, Tensor other, Tensor attribute, Tensor latents)
    {
        var samples = _inputs.Samples;
        var contents = own is null ? other : cat([other, own]);
        var maps = Generator.RunDomainBlocks(Weights, domain, contents, latents.Shape[1]);
        var forLatents = LatentRows.Expand(maps.narrow(0, 0, samples), latents.Shape[0], order: null);
        var attributes = LatentRows.Expand(attribute, contents.Shape[0], order: null);
        var parts = Generator
            .Finish(Weights, domain, cat([maps, forLatents]), cat([attributes, latents]))
            .split([samples, contents.Shape[0] - samples, latents.Shape[0]]);
        return new(Translated: parts[0], Rebuilt: own is null ? null : parts[1], Random: parts[2]);
    }

    /// <summary>Encodes the translations of both domains, and swaps their contents and attributes back.</summary>
    private Tensor[] TranslateBack(Tensor[] translated)
    {
        var again = Array.ConvertAll(_both, domain =>
            Encode(domain, translated[(int)domain], EncoderCall.Translations)
        );
        var shared = Generator.RunSharedBlock(Weights, cat([again[1].Content, again[0].Content])).chunk(2);
        return Array.ConvertAll(_both, domain =>
        {
            var attribute = again[(int)domain].Attribute;
            var maps = Generator.RunDomainBlocks(Weights, domain, shared[(int)domain], attribute.Shape[1]);
            return Generator.Finish(Weights, domain, maps, attribute);
        });
    }

    private sealed record Images(Tensor Translated, Tensor? Rebuilt, Tensor Random);

    private sealed record Parts(Tensor Content, Tensor Mean, Tensor LogVariance, Tensor Attribute);
}
