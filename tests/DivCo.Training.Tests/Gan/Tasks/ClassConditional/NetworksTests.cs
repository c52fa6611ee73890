using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.ClassConditional;

public sealed class NetworksTests
{
    private static readonly ModelConfig Paper = new()
    {
        ImageSize = 32,
        Channels = 3,
        Width = 128,
        LatentDim = 100,
        FeatureDim = 128,
        Norm = Norm.Batch,
    };

    [Fact]
    public void At_the_papers_size_they_have_the_papers_parameters()
    {
        var discriminator = new DcganDiscriminator(Paper, 10);
        var heads = new FeatureHeads(Paper, discriminator.TrunkShape, EncoderHead.Projection);
        Assert.Equal(3_531_395, new DcganGenerator(Paper, 10).Parameters.Parameters);
        Assert.Equal(3_707_393, discriminator.Parameters.Parameters + heads.Frozen.Parameters);
        Assert.Equal(1_048_704, heads.Frozen.Parameters);
    }

    [Theory]
    [InlineData(32, Norm.Batch)]
    [InlineData(64, Norm.Instance)]
    [InlineData(128, Norm.None)]
    [InlineData(256, Norm.Batch)]
    public void They_fit_every_image_size(int size, Norm norm)
    {
        using var scope = NewDisposeScope();
        var model = Paper with { ImageSize = size, Width = 2, Norm = norm };
        var generator = new DcganGenerator(model, 10);
        var discriminator = new DcganDiscriminator(model, 10);
        var heads = new FeatureHeads(model, discriminator.TrunkShape, EncoderHead.Projection);
        var labels = zeros([3, 10], float32);
        var images = generator.Forward(
            Started(generator.Parameters),
            new CallBuffers(null, Scratch(generator.Statistics)),
            ones([3, 100], float32),
            labels
        );
        Assert.Equal([3L, 3, size, size], images.shape);

        var output = discriminator.Forward(
            Started(discriminator.Parameters),
            new CallBuffers(null, Scratch(discriminator.Statistics)),
            images,
            labels
        );
        Assert.Equal(4, output.Trunk!.shape[2]);
        Assert.Equal([3L], output.ForRows(rows => rows).Logits.shape);
        Assert.Equal([3L, heads.FeatureLength], heads.Features(Started(heads.Frozen), output.Trunk).shape);
    }

    [Fact]
    public void They_start_as_dcgan_does()
    {
        var parameters = Started(new DcganGenerator(Paper, 10).Parameters);
        var weight = parameters["generator.layer2.weight"].data<float>().ToArray();
        Assert.Equal(0, weight.Average(x => (double)x), 1e-4);
        Assert.Equal(0.02, Math.Sqrt(weight.Average(x => (double)x * x)), 1e-4);

        // The limit for the initial bias is 1 / sqrt(fan-in). For a transposed convolution, libtorch's
        // fan-in is the number of output channels times the size of the kernel, here 256 x 16.
        var bias = parameters["generator.layer2.bias"].data<float>().ToArray();
        Assert.InRange(bias.Max(Math.Abs), 0.95f / 64, 1f / 64);
        Assert.All(parameters["generator.layer2.norm.weight"].data<float>().ToArray(), x => Assert.Equal(1, x));
        Assert.All(parameters["generator.layer2.norm.bias"].data<float>().ToArray(), x => Assert.Equal(0, x));
    }

    [Fact]
    public void Every_tensor_has_its_own_random_numbers_by_its_name()
    {
        TensorSpec first = new("a", [50], InitialValue.Normal(1)),
            second = new("b", [50], InitialValue.Normal(1));
        using var both = new FlatTensors(new TensorLayout([second, first]), ComputeDevice.Cpu);
        using var alone = new FlatTensors(new TensorLayout([second]), ComputeDevice.Cpu);
        InitialWeights.Draw(both, 9);
        InitialWeights.Draw(alone, 9);
        Assert.Equal(alone.ValuesOf(0).ToArray(), both.ValuesOf(1).ToArray());
        Assert.NotEqual(both.ValuesOf(0).ToArray(), both.ValuesOf(1).ToArray());
    }

    [Fact]
    public void Tensors_start_at_multiples_of_64_bytes_in_name_order()
    {
        using var tensors = new FlatTensors(
            new DcganDiscriminator(Paper with { Width = 3, Channels = 1 }, 10).Parameters,
            ComputeDevice.Cpu
        );
        Assert.All(tensors.Constants.Values.Concat(tensors.Leaves.Values), view =>
            Assert.Equal(0, AddressOf(view) % 64)
        );
        Assert.Equal(
            tensors.Layout.Tensors.Select(tensor => tensor.Name).Order(StringComparer.Ordinal),
            tensors.Layout.Tensors.Select(tensor => tensor.Name)
        );
    }

    private static unsafe long AddressOf(Tensor tensor)
    {
        fixed (byte* address = tensor.bytes)
        {
            return (long)address;
        }
    }

    private static IReadOnlyDictionary<string, Tensor> Started(TensorLayout layout)
    {
        var tensors = new FlatTensors(layout, ComputeDevice.Cpu);
        InitialWeights.Draw(tensors, 5);
        return tensors.Constants;
    }

    private static FlatTensors? Scratch(TensorLayout layout) =>
        layout.Length == 0 ? null : new FlatTensors(layout, ComputeDevice.Cpu);
}
