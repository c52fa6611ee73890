using DivCo.Training.Torch;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>
/// InceptionV3 as it's commonly used for the Frechet distance (FID). It has 2,048 features: the channels of the last block, averaged over all
/// positions. The weights come from a safetensors file with torchvision's names. An example is the port of TensorFlow's weights that pytorch-fid
/// publishes (pt_inception-2015-12-05).
/// </summary>
internal sealed class InceptionV3 : IFeatureNet
{
    private const double Epsilon = 1e-3;
    private const int Side = 299;

    private readonly FlatTensors _weights;
    private readonly int _side;

    /// <param name="side">Size to which images are scaled bilinearly, at least 75. The weights were trained on images of 299 x 299.</param>
    /// <exception cref="EvaluationException">The file can't be read, or has the weights of another network.</exception>
    public InceptionV3(string path, ComputeDevice device, int side = Side)
    {
        (_weights, var sha256) = ImportedWeights.Load(path, "InceptionV3", Layout, IsUnused, device);
        (Name, _side) = ($"InceptionV3 (file {sha256})", side);
    }

    public static TensorLayout Layout { get; } = new(AllParameters());

    public string Name { get; }

    public int Length => 2048;

    public Tensor Features(Tensor images)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var x = images.expand(images.shape[0], 3, images.shape[2], images.shape[3]);
        x = functional.interpolate(x, [_side, _side], mode: InterpolationMode.Bilinear, align_corners: false);
        foreach (var (name, piece) in InceptionBlocks.All)
        {
            x = Apply(piece, name, x);
        }

        return functional.adaptive_avg_pool2d(x, 1).flatten(1).MoveToOuterDisposeScope();
    }

    public void Dispose() => _weights.Dispose();

    private Tensor Apply(InceptionPiece piece, string block, Tensor x) =>
        piece switch
        {
            ConvolutionPiece layer => Convolve(layer, PathOf(block, layer), x),
            MaximumPiece pool => functional.max_pool2d(x, 3, pool.Stride, pool.Padding),
            MeanPiece => functional.avg_pool2d(x, 3, 1, 1, ceil_mode: false, count_include_pad: false),
            ChainPiece chain => chain.Pieces.Aggregate(x, (inner, next) => Apply(next, block, inner)),
            BranchesPiece branches => cat([.. branches.Branches.Select(branch => Apply(branch, block, x))], 1),
            _ => throw new ArgumentException($"{piece} is not part of an Inception network", nameof(piece)),
        };

    private Tensor Convolve(ConvolutionPiece layer, string path, Tensor x)
    {
        var weights = _weights.Constants;
        x = functional.conv2d(
            x,
            weights[$"{path}.conv.weight"],
            null,
            [layer.Stride, layer.Stride],
            [layer.Padding.Height, layer.Padding.Width]
        );
        return functional
            .batch_norm(
                x,
                weights[$"{path}.bn.running_mean"],
                weights[$"{path}.bn.running_var"],
                weights[$"{path}.bn.weight"],
                weights[$"{path}.bn.bias"],
                false,
                0,
                Epsilon
            )
            .relu();
    }

    private static string PathOf(string block, ConvolutionPiece layer) =>
        layer.Name.Length == 0 ? block : $"{block}.{layer.Name}";

    private static List<TensorSpec> AllParameters()
    {
        var parameters = new List<TensorSpec>();
        _ = InceptionBlocks.All.Aggregate(3, (inputs, block) =>
            AddParameters(block.Piece, block.Name, inputs, parameters)
        );
        return parameters;
    }

    /// <summary>Adds the tensors of a part of the network.</summary>
    /// <param name="inputs">Number of input channels.</param>
    /// <returns>The number of output channels.</returns>
    private static int AddParameters(InceptionPiece piece, string block, int inputs, List<TensorSpec> parameters)
    {
        switch (piece)
        {
            case ConvolutionPiece layer:
                var path = PathOf(block, layer);
                parameters.Add(
                    new(
                        $"{path}.conv.weight",
                        [layer.Outputs, inputs, layer.Kernel.Height, layer.Kernel.Width],
                        InitialValue.Constant(0)
                    )
                );
                parameters.AddRange(
                    ((string[])["weight", "bias", "running_mean", "running_var"]).Select(name => new TensorSpec(
                        $"{path}.bn.{name}",
                        [layer.Outputs],
                        InitialValue.Constant(0)
                    ))
                );
                return layer.Outputs;
            case ChainPiece chain:
                return chain.Pieces.Aggregate(inputs, (channels, next) =>
                    AddParameters(next, block, channels, parameters)
                );
            case BranchesPiece branches:
                return branches.Branches.Sum(branch => AddParameters(branch, block, inputs, parameters));
            default:
                return inputs;
        }
    }

    /// <summary>Returns true for tensors that aren't used: the classification layers after the features, and the counters of batch norm.</summary>
    private static bool IsUnused(string name) =>
        name is "fc.weight" or "fc.bias"
        || name.StartsWith("AuxLogits.", StringComparison.Ordinal)
        || name.EndsWith(".num_batches_tracked", StringComparison.Ordinal);
}
