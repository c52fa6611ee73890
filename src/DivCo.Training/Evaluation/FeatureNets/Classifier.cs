using System.Numerics;
using DivCo.Protocol;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>
/// A classifier that is trained on the evaluated data set. It computes features. It also computes activations for perceptual distances, in which all
/// channels have weight 1. Metrics that use it can only compare trials on the same data set. They can't be compared with published results, which use
/// the Inception network.
/// </summary>
/// <param name="name">Name shown with the results, because metrics of different networks can't be compared.</param>
/// <param name="accuracy">Share of test images that it classifies correctly.</param>
/// <param name="parameters">Parameters of the network. They are disposed with the classifier.</param>
internal sealed class Classifier(string name, double accuracy, ClassifierNetwork network, FlatTensors parameters)
    : IFeatureNet,
        IPerceptualNet
{
    public string Name => name;

    public double Accuracy => accuracy;

    public int Length => ClassifierNetwork.Features;

    public Tensor Features(Tensor images)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        return network.Forward(parameters.Constants, images).Features.MoveToOuterDisposeScope();
    }

    public Tensor Embed(Tensor images)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        return PerceptualDistance.Embed(network.Forward(parameters.Constants, images).Layers).MoveToOuterDisposeScope();
    }

    public void Dispose() => parameters.Dispose();
}

/// <summary>
/// A small image classifier. It has 3 x 3 convolutions with ReLU, each followed by 2 x 2 max pooling, down to 4 x 4. Then come a linear layer with
/// ReLU, whose 128 outputs are the features, and one logit for each class. Images are first scaled to a square of 8, 16, 32 or 64 pixels.
/// </summary>
internal sealed class ClassifierNetwork
{
    /// <summary>Number of features, F.</summary>
    public const int Features = 128;

    private const int Width = 16;
    private const int MaxWidth = 128;
    private const int MaxSize = 64;
    private const int InnerSize = 4;

    private readonly long[] _channels;
    private readonly int _size;

    public ClassifierNetwork(int channels, ImageSize imageSize, int classes)
    {
        _size = SideFor(imageSize);
        var stages = BitOperations.Log2((uint)(_size / InnerSize));
        _channels =
        [
            channels,
            .. Enumerable.Range(0, stages).Select(stage => (long)Math.Min(Width << stage, MaxWidth)),
        ];
        Parameters = new TensorLayout([
            .. Stages.SelectMany(stage => Layer(Convolution(stage), [_channels[stage], _channels[stage - 1], 3, 3])),
            .. Layer("hidden", [Features, _channels[^1] * InnerSize * InnerSize]),
            .. Layer("logits", [classes, Features]),
        ]);
    }

    public TensorLayout Parameters { get; }

    private IEnumerable<int> Stages => Enumerable.Range(1, _channels.Length - 1);

    /// <summary>Returns the side of the square to which images are scaled.</summary>
    public static int SideFor(ImageSize size) =>
        Math.Clamp((int)BitOperations.RoundUpToPowerOf2((uint)size.Longer), 2 * InnerSize, MaxSize);

    /// <summary>Computes the activations and features of images.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>The output of each convolution's ReLU, [images, channels, height, width], and the features, [images, 128].</returns>
    public (IReadOnlyList<Tensor> Layers, Tensor Features) Forward(
        IReadOnlyDictionary<string, Tensor> parameters,
        Tensor images
    )
    {
        var layers = new List<Tensor>();
        var x = Layers.SizeOf(images) == _size ? images : functional.adaptive_avg_pool2d(images, _size);
        foreach (var stage in Stages)
        {
            var name = Convolution(stage);
            layers.Add(
                functional.conv2d(x, parameters[$"{name}.weight"], parameters[$"{name}.bias"], padding: [1, 1]).relu()
            );
            x = functional.max_pool2d(layers[^1], 2);
        }

        return (layers, functional.linear(x.flatten(1), parameters["hidden.weight"], parameters["hidden.bias"]).relu());
    }

    /// <returns>[images, classes].</returns>
    public static Tensor Logits(IReadOnlyDictionary<string, Tensor> parameters, Tensor features) =>
        functional.linear(features, parameters["logits.weight"], parameters["logits.bias"]);

    private static string Convolution(int stage) => $"convolution{stage}";

    // Initialization of He et al., ICCV 2015, which keeps the scale of activations from layer to layer.
    private static IEnumerable<TensorSpec> Layer(string name, long[] shape) =>
        [
            new(
                $"{name}.weight",
                shape,
                InitialValue.Normal(Math.Sqrt(2.0 / shape.Skip(1).Aggregate(1L, (product, size) => product * size)))
            ),
            new($"{name}.bias", [shape[0]], InitialValue.Constant(0)),
        ];
}
