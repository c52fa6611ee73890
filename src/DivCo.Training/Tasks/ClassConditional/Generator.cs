using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>
/// The conditional DCGAN generator. Its input is the latent with the one-hot label, as a 1 x 1 map. The first transposed convolution enlarges this
/// map to 4 to 7 pixels on its shorter side, and each further one doubles its size, up to that of the image. Norm and ReLU follow every layer except
/// the last, which ends in tanh. The layers have the sizes and feature maps of the <see cref="Discriminator"/>'s, in reverse order.
/// </summary>
internal sealed class Generator : IGenerator
{
    private const string Prefix = "generator";
    private readonly ModelConfig _model;
    private readonly long[] _channels;

    public Generator(ModelConfig model, int classes)
    {
        _model = model;
        var maps = Discriminator.CountMaps(model);
        _channels = [model.LatentDim + classes, .. Enumerable.Reverse(maps), model.Channels];
        var first = model.ImageSize.Halve(maps.Length);
        Parameters = new TensorLayout(
            Layers.SelectMany(layer =>
                (IEnumerable<TensorSpec>)
                    [
                        .. Convolution.Parameters(
                            $"{Prefix}.layer{layer}",
                            [_channels[layer - 1], .. (layer == 1 ? first : 4).Shape(_channels[layer])],
                            _channels[layer]
                        ),
                        .. IsLast(layer)
                            ? []
                            : NormLayers.Parameters(model.Norm, $"{Prefix}.layer{layer}.norm", _channels[layer]),
                    ]
            )
        );
        Statistics = new TensorLayout(
            Layers
                .Where(layer => !IsLast(layer))
                .SelectMany(layer => NormLayers.Statistics(model.Norm, $"{Prefix}.layer{layer}.norm", _channels[layer]))
        );
    }

    public TensorLayout Parameters { get; }

    public TensorLayout Statistics { get; }

    private IEnumerable<int> Layers => Enumerable.Range(1, _channels.Length - 1);

    public Tensor Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor latents,
        Tensor labels
    )
    {
        var norms = new NormLayers(_model.Norm, statistics);
        var x = cat([latents, labels], 1).view(latents.shape[0], -1, 1, 1);
        foreach (var layer in Layers)
        {
            var name = $"{Prefix}.layer{layer}";
            x =
                layer == 1
                    ? functional.conv_transpose2d(x, parameters[$"{name}.weight"], parameters[$"{name}.bias"])
                    : Torch.Layers.ConvolveTransposed(
                        parameters,
                        name,
                        x,
                        size: _model.ImageSize.Halve(_channels.Length - 1 - layer)
                    );
            x = IsLast(layer) ? x.tanh() : norms.Apply($"{name}.norm", parameters, x).relu();
        }

        return x;
    }

    private bool IsLast(int layer) => layer == _channels.Length - 1;
}
