using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>
/// DRIT's generator, which generates an image of a domain from a content and a latent. Both domains share the first residual block. Of DRIT's two
/// variants, this is the one that joins the latent to the feature maps: each element of the latent becomes a map with this value in every pixel. The
/// latent is joined before the domain's own residual blocks, and again before each later layer.
/// </summary>
internal sealed class Generator
{
    private const string Prefix = "generator";
    private const string Shared = Prefix + ".shared.block1";
    private const int Blocks = 3;

    public Generator(ModelConfig model) =>
        Parameters = new TensorLayout([
            .. Convolution.Residual(Shared, 4L * model.Width),
            .. Own(Domain.A, model),
            .. Own(Domain.B, model),
        ]);

    public TensorLayout Parameters { get; }

    /// <summary>Generates images.</summary>
    /// <param name="contents">[rows, 4 width, H / 4, W / 4].</param>
    /// <param name="latents">[rows, latent dim].</param>
    /// <returns>Images of the domain [rows, C, H, W] in (-1, 1).</returns>
    public static Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        Domain domain,
        Tensor contents,
        Tensor latents
    )
    {
        var x = Layers.AppendLatents(Layers.Residual(parameters, Shared, contents), latents);
        for (var block = 1; block <= Blocks; block++)
        {
            x = Layers.Residual(parameters, $"{Name(domain)}.block{block}", x);
        }

        for (var layer = 1; layer <= 2; layer++)
        {
            x = Layers.ConvolveTransposed(
                parameters,
                $"{Name(domain)}.layer{layer}",
                Layers.AppendLatents(x, latents),
                kernel: 3
            );
            x = Layers.LayerNorm(parameters, $"{Name(domain)}.layer{layer}.norm", x).relu();
        }

        var last = $"{Name(domain)}.layer3";
        x = Layers.AppendLatents(x, latents);
        x = nn.functional.conv_transpose2d(x, parameters[$"{last}.weight"], parameters[$"{last}.bias"]);
        return LayerWatch.Note(last, x).tanh();
    }

    private static string Name(Domain domain) => domain == Domain.A ? $"{Prefix}.a" : $"{Prefix}.b";

    private static IEnumerable<TensorSpec> Own(Domain domain, ModelConfig model)
    {
        // Each of the first two layers doubles the size and halves the number of channels. Its input includes the maps of the latent.
        long latent = model.LatentDim,
            first = (2L * model.Width) + latent,
            second = model.Width + latent;
        return
        [
            .. Enumerable
                .Range(1, Blocks)
                .SelectMany(block => Convolution.Residual($"{Name(domain)}.block{block}", (4L * model.Width) + latent)),
            .. Convolution.Transposed($"{Name(domain)}.layer1", 2 * first, first, 3, 3),
            .. Convolution.ScaleAndBias($"{Name(domain)}.layer1.norm", first),
            .. Convolution.Transposed($"{Name(domain)}.layer2", 2 * second, second, 3, 3),
            .. Convolution.ScaleAndBias($"{Name(domain)}.layer2.norm", second),
            .. Convolution.Transposed($"{Name(domain)}.layer3", second + latent, model.Channels, 1, 1),
        ];
    }
}
