using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Engine.Checkpoints;
using DivCo.Tasks.Sampling;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The first stages of a ResNet18 (He, Zhang, Ren and Sun, CVPR 2016) that Microsoft trained on ImageNet. The build takes its weights from a NuGet
/// package; .build/ExtractResNet18.cs describes their file. Several threads can use one network.
/// </summary>
internal sealed class ResNet18 : IDisposable
{
    private const string Sha256 = "90720d879a1bbe51b17869fd0c3f8a97eda70af9e908bcc6ba68af985dea802b";

    private const double HalfRange = 127.5;
    private static readonly Lazy<byte[]> _weights = new(
        () => ReadWeights(Path.Combine(AppContext.BaseDirectory, FeatureSource.ResNetFile)),
        LazyThreadSafetyMode.PublicationOnly
    );

    private readonly List<Tensor> _tensors = [];
    private readonly Tensor _offset;
    private readonly Layer _stem;
    private readonly List<Block[]> _stages = [];

    /// <param name="stages">1 to 3.</param>
    /// <exception cref="EvaluationException">The file of the weights is missing or damaged.</exception>
    public ResNet18(int stages, ComputeDevice device)
    {
        using var scope = NewDisposeScope();
        var position = 0;
        _stem = ReadLayer(inputs: 3, Widths[0], side: 7, stride: 2);
        foreach (var (stage, width) in Widths.Take(stages).Index())
        {
            _stages.Add([ReadBlock(Widths[Math.Max(0, stage - 1)], width), ReadBlock(width, width)]);
        }

        // The network expects blue, green and red from 0 to 255, minus their means in ImageNet.
        _offset = device.From<float>([127.5f - 103.06f, 127.5f - 115.90f, 127.5f - 123.15f], 1, 3, 1, 1);
        _tensors.Add(_offset);
        scope.Detach(_tensors);

        Block ReadBlock(int inputs, int outputs) =>
            new(
                inputs == outputs ? null : ReadLayer(inputs, outputs, side: 1, stride: 2),
                ReadLayer(inputs, outputs, side: 3, stride: outputs / inputs),
                ReadLayer(outputs, outputs, side: 3, stride: 1)
            );

        Layer ReadLayer(int inputs, int outputs, int side, int stride)
        {
            var values = MemoryMarshal.Cast<byte, float>(_weights.Value.AsSpan())[position..];
            var count = outputs * inputs * side * side;
            var weight = PutChannelsLast(device.From<float>(values[..count], outputs, inputs, side, side));
            var bias = device.From<float>(values.Slice(count, outputs), outputs);
            position += count + outputs;
            _tensors.AddRange(weight, bias);
            return new(weight, bias, stride, Padding: side / 2);
        }
    }

    /// <summary>Number of channels of each stage.</summary>
    public static IReadOnlyList<int> Widths { get; } = [64, 128, 256];

    /// <exception cref="EvaluationException">The file is missing, or has other content.</exception>
    public static byte[] ReadWeights(string path)
    {
        var bytes = File.Exists(path) ? File.ReadAllBytes(path) : [];
        return Convert.ToHexStringLower(SHA256.HashData(bytes)) == Sha256
            ? bytes
            : throw new EvaluationException(
                $"{path} is missing or damaged, but the metrics need it; install divco again"
            );
    }

    /// <summary>Returns the result of each stage, with a side of 1/4, 1/8 and 1/16 of the images', rounded up.</summary>
    /// <param name="images">[images, 1 or 3, H, W] in [-1, 1].</param>
    public List<Tensor> Forward(Tensor images)
    {
        using var scope = NewDisposeScope();
        var x = PutChannelsLast(_offset.add(images.flip(1), HalfRange));
        x = functional.max_pool2d(_stem.Apply(x), [3, 3], [2, 2], [1, 1]).relu_();
        List<Tensor> results = [];
        foreach (var blocks in _stages)
        {
            x = blocks[1].Apply(blocks[0].Apply(x));
            results.Add(x.MoveToOuterDisposeScope());
        }

        return results;
    }

    public void Dispose() => _tensors.ForEach(tensor => tensor.Dispose());

    /// <summary>Returns the same values in the order in memory in which convolutions and pooling are fastest.</summary>
    private static Tensor PutChannelsLast(Tensor x) => x.permute(0, 2, 3, 1).contiguous().permute(0, 3, 1, 2);

    private sealed record Layer(Tensor Weight, Tensor Bias, long Stride, long Padding)
    {
        public Tensor Apply(Tensor x) => functional.conv2d(x, Weight, Bias, [Stride, Stride], [Padding, Padding]);
    }

    private sealed record Block(Layer? Shortcut, Layer First, Layer Second)
    {
        public Tensor Apply(Tensor x) => Second.Apply(First.Apply(x).relu_()).add_(Shortcut?.Apply(x) ?? x).relu_();
    }
}
