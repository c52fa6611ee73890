using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of the operators that replace some of libtorch's own on GPUs. Each must compute the same function with the same gradient.</summary>
public sealed class GpuOperatorsTests
{
    public static TheoryData<string, long[], string> Calls =>
        new()
        {
            { "reflection_pad1d", [2, 3, 7], "[2, 3]" },
            { "reflection_pad2d", [2, 3, 5, 6], "[1, 3, 2, 0]" },
            { "replication_pad2d", [2, 3, 5, 6], "[1, 3, 2, 0]" },
            { "pad", [2, 3, 5, 6], "[1, 1, 2, 2], \"reflect\"" },
            { "pad", [2, 3, 5, 6], "[1, 1, 2, 2], \"replicate\"" },
            { "pad", [2, 3, 5, 6], "[1, 1, 2, 2], \"circular\"" },
            { "pad", [2, 3, 5, 6], "[1, 1], \"constant\", 0.5" },
            { "adaptive_avg_pool2d", [2, 3, 8, 6], "[1, 1]" },
            { "adaptive_avg_pool2d", [2, 3, 8, 6], "[4, 3]" },
            { "adaptive_avg_pool2d", [2, 3, 5, 7], "[3, 4]" },
            { "adaptive_avg_pool2d", [2, 3, 2, 3], "[5, 7]" },
            { "upsample_linear1d", [2, 3, 5], "[11], False" },
            { "upsample_linear1d", [2, 3, 5], "[11], True" },
            { "upsample_bilinear2d", [2, 3, 5, 6], "[10, 12], False" },
            { "upsample_bilinear2d", [2, 3, 5, 6], "[3, 9], True" },
            { "upsample_bilinear2d", [2, 3, 5, 6], "[7, 9], False, 1.5, 1.5" },
            { "upsample_bicubic2d", [2, 3, 5, 6], "[10, 12], False" },
            { "upsample_bicubic2d", [2, 3, 5, 6], "[8, 9], True" },
            { "cumsum", [2, 3, 5], "1" },
            { "cumsum", [2, 3, 5], "-1" },
            { "cumprod", [2, 3, 7], "-1" },
            { "cumprod", [2, 3, 7], "1" },
            { "pad", [2, 3, 9, 12], "[-1, 2, 3, -2], \"replicate\"" },
            { "pad", [2, 3, 9, 12], "[-1, 2, 3, -2], \"reflect\"" },
            { "replication_pad1d", [2, 3, 7], "[2, 3]" },
            { "replication_pad3d", [2, 2, 5, 6, 7], "[1, 3, 2, 0, 1, 2]" },
            { "reflection_pad3d", [2, 2, 5, 6, 7], "[1, 3, 2, 0, 1, 2]" },
            { "adaptive_avg_pool1d", [2, 3, 7], "[3]" },
            { "adaptive_avg_pool1d", [3, 8], "[2]" },
            { "adaptive_avg_pool3d", [2, 2, 5, 6, 7], "[1, 1, 1]" },
            { "adaptive_avg_pool3d", [2, 2, 5, 6, 7], "[2, 4, 3]" },
            { "avg_pool3d", [2, 2, 5, 6, 7], "[2]" },
            { "avg_pool3d", [2, 3, 9, 12], "[2, 3, 4], [0][:0], [1, 0, 2], True" },
            { "avg_pool3d", [2, 2, 5, 6, 7], "[3, 3, 2], [2, 1, 3], [1, 1, 0], True, False" },
            { "avg_pool3d", [2, 2, 5, 6, 7], "[3, 3, 2], [2], [1], False, True, 5" },
            { "max_pool3d", [2, 3, 9, 12], "[2, 2, 2]" },
            { "max_pool3d", [2, 2, 5, 6, 7], "[2, 3, 2], [3, 2, 1], [1, 1, 0], [2, 1, 3], True" },
            { "upsample_trilinear3d", [2, 2, 5, 6, 7], "[10, 4, 9], False" },
            { "upsample_trilinear3d", [2, 2, 5, 6, 7], "[10, 4, 9], True" },
            { "_upsample_bilinear2d_aa", [2, 3, 9, 12], "[4, 5], False" },
            { "_upsample_bilinear2d_aa", [2, 3, 9, 12], "[4, 15], True" },
            { "_upsample_bicubic2d_aa", [2, 3, 9, 12], "[13, 3], False" },
            { "cross_entropy_loss", [2, 3, 9, 12], "x.argmin(1)" },
            { "cross_entropy_loss", [2, 3, 9, 12], "x.argmin(1), torch.arange(3.0), 1, 2, 0.1" },
            { "cross_entropy_loss", [2, 3, 9, 12], "x.argmin(1), None, 0" },
            { "cross_entropy_loss", [2, 3, 9, 12], "x.softmax(1)" },
            { "nll_loss_nd", [2, 2, 5, 6, 7], "x.argmin(1)" },
        };

    [Theory]
    [MemberData(nameof(Calls))]
    public void It_is_the_same_function(string name, long[] shape, string arguments) =>
        AssertEqual(name, name + GpuOperators.Suffix, shape, arguments);

    /// <summary>For an upsampling layer, PyTorch exports either the output size or the scale factors.</summary>
    [Theory]
    [InlineData("upsample_bilinear2d", "None, False, [2.0, 2.0]")]
    [InlineData("upsample_bilinear2d", "None, False, [1.5, 2.5]")]
    [InlineData("upsample_bilinear2d", "[7, 8], True, None")]
    [InlineData("upsample_bicubic2d", "None, False, [2.0, 2.0]")]
    [InlineData("_upsample_bilinear2d_aa", "None, False, [0.5, 0.7]")]
    [InlineData("_upsample_bicubic2d_aa", "[2, 4], False, None")]
    public void It_is_the_same_function_with_factors(string name, string arguments) =>
        AssertEqual(name, name + "_vec" + GpuOperators.Suffix, [2, 3, 5, 6], arguments);

    [Fact]
    public void Volumes_are_resized_by_factors_in_the_same_way() =>
        AssertEqual(
            "upsample_trilinear3d",
            "upsample_trilinear3d_vec_on_gpu",
            [2, 2, 3, 4, 5],
            "None, False, [1.0, 2.0, 1.5]"
        );

    [Theory]
    [InlineData("adaptive_max_pool1d", new long[] { 2, 3, 7 }, "[3]")]
    [InlineData("adaptive_max_pool2d", new long[] { 2, 3, 5, 7 }, "[1, 1]")]
    [InlineData("adaptive_max_pool2d", new long[] { 2, 3, 5, 7 }, "[3, 4]")]
    [InlineData("adaptive_max_pool2d", new long[] { 2, 3, 5, 7 }, "[7, 2]")]
    [InlineData("adaptive_max_pool3d", new long[] { 2, 2, 5, 4, 7 }, "[2, 3, 4]")]
    public void Pools_of_the_largest_values_are_the_same(string name, long[] shape, string sizes)
    {
        AssertEqual(name, name + GpuOperators.Suffix, shape, sizes, "[0]");
        AssertEqual(name, name + GpuOperators.Suffix, shape, sizes, "[1] * x.mean()");
    }

    public static MatrixTheoryData<int, int, bool> Samplings => new([0, 1, 2], [0, 1, 2], [false, true]);

    /// <summary>The grids are computed from the input, so their gradients count too. They reach beyond the edges.</summary>
    [Theory]
    [MemberData(nameof(Samplings))]
    public void Grids_are_sampled_in_the_same_way(int mode, int padding, bool align)
    {
        const int Bicubic = 2;
        var arguments = $"x.transpose(1, -1).pow(3) * 3.3 + 0.1, {mode}, {padding}, {align}";
        AssertEqual("grid_sampler", "grid_sampler_on_gpu", [2, 2, 5, 6], arguments, type: float64);
        if (mode != Bicubic)
        {
            AssertEqual("grid_sampler", "grid_sampler_on_gpu", [2, 3, 4, 5, 6], arguments, type: float64);
        }
    }

    [Theory]
    [InlineData("dcgan-generator.pt2")]
    [InlineData("discriminator.pt2")]
    public void A_network_without_such_operators_is_the_same_everywhere(string file)
    {
        var graph = ExportedArchive.Read(ExportedNetworks.PathOf(file)).Program.GraphModule.Graph;
        Assert.Equal(TorchScriptWriter.Write(graph), TorchScriptWriter.Write(graph, isForGpus: true));
    }

    /// <summary>Renames the tanh in the file to an operator that has no replacement.</summary>
    [Fact]
    public void An_operator_without_a_replacement_is_refused_except_on_CPUs()
    {
        var path = Path.GetTempFileName();
        try
        {
            using (var file = File.Create(path))
            {
                ExportedNetworks.With("generator.pt2", "aten.tanh.", "aten.scatter_reduce.").CopyTo(file);
            }

            var archive = ExportedArchive.Read(path);
            _ = new ExportedNetwork(archive, "network", ComputeDevice.Cpu);
            var refusal = Assert.Throws<ExportedNetworkException>(() =>
                new ExportedNetwork(archive, "network", new ComputeDevice(META, ""))
            );
            Assert.Contains("scatter_reduce", refusal.Message, StringComparison.Ordinal);
            Assert.Mentions(refusal.Message, "CPUs");
        }
        finally
        {
            File.Delete(path);
        }
    }

    private static void AssertEqual(
        string kernel,
        string function,
        long[] shape,
        string arguments,
        string result = "",
        ScalarType type = ScalarType.Float32
    )
    {
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var values = ComputeDevice
            .Cpu.From<float>(
                [
                    .. Enumerable
                        .Range(0, (int)shape.Aggregate(1L, (product, size) => product * size))
                        .Select(i => MathF.Sin(i)),
                ],
                shape
            )
            .to(type);
        var script = $"""
            def expected(x: Tensor) -> Tensor:
                return torch.{kernel}(x, {arguments}){result}

            def actual(x: Tensor) -> Tensor:
                return {function}(x, {arguments}){result}

            """;
        var functions = jit.compile(Replacements.AddTo(script));
        var one = values.clone().requires_grad_();
        var other = values.clone().requires_grad_();
        var expected = (Tensor)functions.invoke("expected", one);
        var actual = (Tensor)functions.invoke("actual", other);
        Assert.Equal(expected.shape, actual.shape);
        AssertClose(expected.detach(), actual.detach());
        var weights = expected.detach().cos();
        autograd.backward([expected], [weights], inputs: [one]);
        autograd.backward([actual], [weights], inputs: [other]);
        AssertClose(one.grad!, other.grad!);
    }

    private static void AssertClose(Tensor expected, Tensor actual) =>
        Assert.All(
            ComputeDevice.Read<float>(expected.to(float32)).Zip(ComputeDevice.Read<float>(actual.to(float32))),
            pair => Assert.Equal(pair.First, pair.Second, 1e-5f)
        );
}
