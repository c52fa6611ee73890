using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Alternating;

/// <summary>
/// The discriminator of the <see cref="ModulatedUNet"/>. As in pix2pix (Isola et al., CVPR 2017), it rates patches of an image together with its
/// input. Three convolutions halve the size, so a patch has 38 x 38 pixels. From 256 pixels on, there are four, and a patch has 78 x 78.
/// </summary>
internal sealed class PairDiscriminator : IDiscriminator
{
    private readonly int _halvings;

    public PairDiscriminator(ModelConfig model)
    {
        _halvings = model.ImageSize.Shorter >= 256 ? 4 : 3;
        var layers = Enumerable.Range(1, _halvings).ToList();
        long[] maps =
        [
            model.Channels + model.InputChannels,
            .. layers.Select(layer => (long)model.Width << (layer - 1)),
        ];
        TrunkShape = model.ImageSize.Halve(_halvings).Shape(maps[^1]);
        Parameters = new([
            .. layers.SelectMany(layer => Convolution.Parameters(Layer(layer), maps[layer], maps[layer - 1], 4, 4)),
            .. Convolution.Parameters(Layer(_halvings + 1), 1, maps[^1], 3, 3),
        ]);
    }

    public TensorLayout Parameters { get; }

    public TensorLayout Statistics { get; } = new([]);

    public long[] TrunkShape { get; }

    public DiscriminatorOutput Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        CallBuffers statistics,
        Tensor images,
        Tensor conditions
    )
    {
        var trunk = cat([images, conditions], 1);
        for (var layer = 1; layer <= _halvings; layer++)
        {
            var halved = Layers.Convolve(parameters, Layer(layer), trunk, stride: 2);
            trunk = Layers.LeakyRelu(layer == 1 ? halved : Layers.Normalize(halved));
        }

        return new(trunk, select =>
        {
            var selected = select(trunk);
            return new(Layers.Convolve(parameters, Layer(_halvings + 1), selected), selected);
        });
    }

    private static string Layer(int layer) => $"discriminator.layer{layer}";
}
