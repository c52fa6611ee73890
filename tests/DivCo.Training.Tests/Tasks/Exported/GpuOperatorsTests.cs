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
    public void It_is_the_same_function_with_factors(string name, string arguments) =>
        AssertEqual(name, name + "_vec" + GpuOperators.Suffix, [2, 3, 5, 6], arguments);

    [Theory]
    [InlineData("[1, 1]")]
    [InlineData("[3, 4]")]
    [InlineData("[7, 2]")]
    public void Pools_of_the_largest_values_are_the_same(string sizes)
    {
        AssertEqual("adaptive_max_pool2d", "adaptive_max_pool2d_on_gpu", [2, 3, 5, 7], sizes, "[0]");
        AssertEqual("adaptive_max_pool2d", "adaptive_max_pool2d_on_gpu", [2, 3, 5, 7], sizes, "[1] * x.mean()");
    }

    [Fact]
    public void Every_function_has_the_name_of_one_that_networks_may_use() =>
        Assert.All(Operators.Names.Where(GpuOperators.Replaces), name =>
            Assert.Contains(
                $"def {name}{GpuOperators.Suffix}(",
                TorchScriptWriter.Replacements,
                StringComparison.Ordinal
            )
        );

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
                ExportedNetworks.With("generator.pt2", "aten.tanh.", "aten.grid_sampler.").CopyTo(file);
            }

            var archive = ExportedArchive.Read(path);
            _ = new ExportedNetwork(archive, "network", ComputeDevice.Cpu);
            var refusal = Assert.Throws<ExportedNetworkException>(() =>
                new ExportedNetwork(archive, "network", new ComputeDevice(META, ""))
            );
            Assert.Contains("grid_sampler", refusal.Message, StringComparison.Ordinal);
            Assert.Mentions(refusal.Message, "CPUs");
        }
        finally
        {
            File.Delete(path);
        }
    }

    private static void AssertEqual(string kernel, string function, long[] shape, string arguments, string result = "")
    {
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var values = ComputeDevice.Cpu.From<float>(
            [
                .. Enumerable
                    .Range(0, (int)shape.Aggregate(1L, (product, size) => product * size))
                    .Select(i => MathF.Sin(i)),
            ],
            shape
        );
        var functions = jit.compile(
            $"""
            {TorchScriptWriter.Replacements}
            def expected(x: Tensor) -> Tensor:
                return torch.{kernel}(x, {arguments}){result}

            def actual(x: Tensor) -> Tensor:
                return {function}(x, {arguments}){result}

            """
        );
        var (one, other) = (values.clone().requires_grad_(), values.clone().requires_grad_());
        var (expected, actual) = ((Tensor)functions.invoke("expected", one), (Tensor)functions.invoke("actual", other));
        Assert.Equal(expected.shape, actual.shape);
        AssertClose(expected.detach(), actual.detach());
        var weights = expected.detach().cos();
        autograd.backward([expected], [weights], inputs: [one]);
        autograd.backward([actual], [weights], inputs: [other]);
        AssertClose(one.grad!, other.grad!);
    }

    private static void AssertClose(Tensor expected, Tensor actual) =>
        Assert.All(ComputeDevice.Read<float>(expected).Zip(ComputeDevice.Read<float>(actual)), pair =>
            Assert.Equal(pair.First, pair.Second, 1e-5f)
        );
}
