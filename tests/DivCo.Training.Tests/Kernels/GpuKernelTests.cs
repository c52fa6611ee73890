using DivCo.Tasks.Gan;
using DivCo.Tasks.Kernels;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Tests the kernels for GPUs, on the CPU.</summary>
public sealed class GpuKernelTests
{
    private static ComputeDevice Cpu => ComputeDevice.Cpu;

    /// <summary>The shapes have one block for a group, a few chunks, and so many chunks that a launch must join them.</summary>
    [Theory]
    [InlineData("Instance", 2, 5, 6, 2, 1, 2)]
    [InlineData("Instance", 2, 13, 11, 2, 0, 4)]
    [InlineData("Instance", 3, 1, 1, 0, 0, 2)]
    [InlineData("Batch", 2, 3, 3, 1, 0, 2)]
    [InlineData("Batch", 3, 19, 21, 1, 1, 6)]
    [InlineData("Layer", 2, 3, 3, 1, 2, 4)]
    [InlineData("Layer", 2, 13, 11, 2, 0, 6)]
    [InlineData("None", 2, 4, 5, 1, 3, 2)]
    [InlineData("None", 2, 9, 11, 1, 0, 3)]
    [InlineData("None", 2, 9, 5, 0, 2, 2)]
    public void Norms_equal_float64(string extent, int rows, int height, int width, int rank, int padding, int launches)
    {
        using var launcher = new CpuLauncher();
        foreach (var kernels in NormKernels.All)
        {
            var type = kernels.IsBf16 ? bfloat16 : float32;
            var sample = new NormSample(
                Enum.Parse<NormExtent>(extent),
                [rows, 3 * kernels.PackLength, height, width],
                type
            )
            {
                ParameterRank = rank,
                Padding = padding,
            };
            AssertExact(sample, kernels.IsBf16 ? 3e-3 : 1e-6);
        }

        Assert.Equal(launches * NormKernels.All.Count, launcher.Launches);
    }

    [Theory]
    [InlineData("Instance")]
    [InlineData("Layer")]
    public void A_last_tile_may_have_fewer_channels(string extent)
    {
        using var launcher = new CpuLauncher();
        AssertExact(new(Enum.Parse<NormExtent>(extent), [2, 17, 3, 4], float32), 1e-6);
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(0, 1)]
    [InlineData(1, 0)]
    public void Maps_without_an_activation_need_no_input_for_their_gradient(int padding, int rank)
    {
        using var launcher = new CpuLauncher();
        AssertExact(
            new(NormExtent.None, [2, 4, 3, 4], float32)
            {
                Slope = 1,
                Padding = padding,
                ParameterRank = rank,
            },
            1e-6
        );
    }

    [Theory]
    [InlineData("Instance")]
    [InlineData("None")]
    public void A_gradient_penalty_through_the_padding_equals_float64(string extent)
    {
        using var launcher = new CpuLauncher();
        using var scope = NewDisposeScope();
        var sample = new NormSample(Enum.Parse<NormExtent>(extent), [2, 4, 3, 4], float32) { Padding = 2 };
        var inputs = sample.CreateInputs(Cpu);
        var found = Penalize(float32, call => NormOperator.Apply(call).Output);
        Assert.InRange(NormSample.MeasureErrors([found], [Penalize(float64, ApplyLibTorch)])[0], 0, 1e-5);

        // Returns the penalty's gradient with respect to the weights of the outputs.
        Tensor Penalize(ScalarType type, Func<NormCall, Tensor> forward)
        {
            var leaves = Array.ConvertAll(inputs, input => input.to(type).detach().requires_grad_());
            var logits = forward(sample.CreateCall(leaves)) * leaves[1];
            return autograd.grad([GradientPenalty.Sum(logits, leaves[0])], [leaves[1]])[0];
        }
    }

    /// <summary>A convolution with zero padding makes such corners.</summary>
    [Fact]
    public void A_large_mean_and_an_outlier_in_the_first_pixel_cost_the_variance_no_precision()
    {
        using var launcher = new CpuLauncher();
        using var scope = NewDisposeScope();
        var x = KernelCases.DrawTensor(new Random(1), 1, 4, 30, 30).add(1000);
        x[0, .., 0, 0] = x.new_zeros([4]);
        var variances = NormOperator.Apply(new(x, NormExtent.Instance)).Variances;
        var exact = NormOperator.Apply(new(x.to(float64), NormExtent.Instance)).Variances;
        Assert.InRange(NormSample.MeasureErrors([variances], [exact])[0], 0, 2e-6);
    }

    [Fact]
    public void Bfloat16_is_rounded_as_in_libtorch_and_keeps_a_NaN()
    {
        using var scope = NewDisposeScope();
        uint[] bits = [0x3F80_8000, 0x3F81_8000, 0x3F80_8001, 0xBF80_7FFF, 0x7F7F_FFFF, 0xFF80_0000, 0x7FFF_FFFF, 1];
        var values = Array.ConvertAll(bits, BitConverter.UInt32BitsToSingle);
        var expected = ComputeDevice.Read<float>(Cpu.From<float>(values, values.Length).to(bfloat16).to(float32));
        Assert.Equal(expected, values.Select(value => Bf16Format1.Widen(Bf16Format1.Round(value))));
    }

    [Fact]
    public void Noise_equals_that_of_the_host()
    {
        using var launcher = new CpuLauncher();
        DeviceNoiseTests.AssertEqualsHost(Cpu, step: 123_456, first: 7, length: 5);
        Assert.Equal(1, launcher.Launches);
    }

    [Fact]
    public void The_check_names_a_wrong_kernel_with_its_shape_and_its_error()
    {
        using var launcher = new CpuLauncher();
        var sample = GpuKernelCheck.Samples[0];
        Assert.Null(GpuKernelCheck.FindFailure(Cpu, sample));

        GpuKernels.Replacement = new SlopelessBackward(launcher);
        Assert.Mentions(
            GpuKernelCheck.FindFailure(Cpu, sample)!,
            "divco_norm_backward_float32x4",
            "2, 12, 9, 7",
            "gradient of the input",
            "0.0001"
        );
    }

    /// <summary>Local memory and calls would be slow, and atomics would make the order of sums vary.</summary>
    [Fact]
    public void The_shipped_PTX_has_wide_accesses_and_no_local_memory() => Assert.All(GpuKernel.All, kernel =>
        {
            Assert.Contains($".entry {kernel.Name}(", kernel.Ptx, StringComparison.Ordinal);
            Assert.DoesNotMatch(@"\.local|\scall|\satom\.|\sred\.", kernel.Ptx);
            Assert.Equal(
                !kernel.Name.EndsWith("x1", StringComparison.Ordinal),
                kernel.Ptx.Contains("st.global.v4", StringComparison.Ordinal)
            );
        });

    /// <summary>Compares our operator with libtorch's own norms and their derivatives, in float64.</summary>
    private static void AssertExact(NormSample sample, double limit)
    {
        using var scope = NewDisposeScope();
        var inputs = sample.CreateInputs(Cpu);
        var exact = sample.Compute(Array.ConvertAll(inputs, input => input.to(float64)), ApplyLibTorch);
        Assert.All(NormSample.MeasureErrors(sample.Compute(inputs), exact), error => Assert.InRange(error, 0, limit));
    }

    private static Tensor ApplyLibTorch(NormCall call)
    {
        var x = call.X;
        var z = call.Extent switch
        {
            NormExtent.Instance => nn.functional.layer_norm(x, x.shape[2..]),
            NormExtent.Batch => nn
                .functional.layer_norm(x.transpose(0, 1), [x.size(0), .. x.shape[2..]])
                .transpose(0, 1),
            NormExtent.Layer => nn.functional.layer_norm(x, x.shape[1..]),
            NormExtent.None => x,
        };
        z = call.Scales is null ? z : z * call.Scales.view(-1, x.size(1), 1, 1);
        z = call.Shifts is null ? z : z + call.Shifts.view(-1, x.size(1), 1, 1);
        long side = call.Padding;
        return nn.functional.pad(z.leaky_relu(call.Slope), [side, side, side, side], PaddingModes.Reflect);
    }

    /// <summary>A device whose backward passes ignore the activation.</summary>
    private sealed class SlopelessBackward(IKernelLauncher inner) : IKernelLauncher
    {
        public int MostThreads => inner.MostThreads;

        public void Launch<TArgument>(GpuKernel kernel, int blocks, int threads, TArgument argument)
            where TArgument : unmanaged
        {
            var launch = (NormLaunch)(object)argument;
            inner.Launch(kernel, blocks, threads, launch.Gradient == 0 ? launch : launch with { Slope = 1 });
        }
    }
}
