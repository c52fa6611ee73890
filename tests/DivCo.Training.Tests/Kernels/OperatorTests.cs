using DivCo.Sweeps.Settings;
using DivCo.Tasks.Kernels;
using DivCo.Tasks.Torch;
using static DivCo.Training.Tests.Kernels.KernelCases;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Tests how libtorch calls our kernels.</summary>
public sealed class OperatorTests
{
    private readonly Random _random = new(1);

    [Fact]
    public void Real_threads_give_the_bits_of_one()
    {
        using var scope = NewDisposeScope();
        var x = DrawTensor(_random, 3, 64, 40, 40).requires_grad_();
        var weight = DrawTensor(_random, 128, 64, 4, 4).requires_grad_();
        var slope = DrawTensor(_random, 3, 128, 20, 20);
        var alone = Compute();
        using var threads = CpuThreads.Use(3);
        Assert.Equal(3, CpuThreads.Team.Size);
        Assert.True(alone.SequenceEqual(Compute()));

        float[] Compute()
        {
            var y = Norms.Instance(Layers.Convolve(x, weight, null, stride: 2, padding: 1), Activation.Relu);
            return [.. autograd.grad([y], [x, weight], [slope]).Append(y).SelectMany(ComputeDevice.Read<float>)];
        }
    }

    [Fact]
    public void An_exception_on_another_thread_reaches_the_caller()
    {
        using var threads = CpuThreads.Use(2);
        Assert.Throws<ArgumentOutOfRangeException>(() =>
            CpuThreads.Team.RunAll(thread => ArgumentOutOfRangeException.ThrowIfEqual(thread, 1))
        );
    }

    [Fact]
    public void Tensors_that_do_not_fit_are_refused()
    {
        using var scope = NewDisposeScope();
        var x = DrawTensor(_random, 2, 3, 4, 4).requires_grad_();
        var channels = Assert.Throws<ArgumentException>(() =>
            Layers.Convolve(x, DrawTensor(_random, 8, 5, 3, 3), null)
        );
        Assert.Mentions(channels.Message, "[2, 3, 4, 4]", "[8, 5, 3, 3]");
        Assert.Throws<ArgumentException>(() => Layers.Convolve(x, DrawTensor(_random, 8, 3, 5, 5), null, stride: 2));
        Assert.Throws<ArgumentException>(() =>
            Norms.Instance(x, DrawTensor(_random, 2), DrawTensor(_random, 2), Activation.None)
        );
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_exception_in_a_backward_pass_fails_that_pass_and_no_later_one(bool isNorm)
    {
        using var scope = NewDisposeScope();
        var x = DrawTensor(_random, 2, 3, 4, 4).requires_grad_();
        var failed = Compute();
        OwnOperators.Replacement = [new FailingKernels()];
        try
        {
            Assert.Throws<InsufficientMemoryException>(() => LibTorch.OnThisThread(() => failed.backward()));
        }
        finally
        {
            OwnOperators.Replacement = null;
        }

        Assert.Null(x.grad);
        var repeated = Compute();
        LibTorch.OnThisThread(() => repeated.backward());
        Assert.Equal(x.shape, x.grad!.shape);

        Tensor Compute() =>
            (isNorm ? Norms.Instance(x) : Layers.Convolve(x, DrawTensor(_random, 8, 3, 3, 3), null)).sum();
    }

    [Fact]
    public void Bfloat16_stays_with_libtorch()
    {
        using var scope = NewDisposeScope();
        using var precision = ComputeDevice.Cpu.WithPrecision(Precision.Bf16).Forward();
        var y = Layers.Convolve(DrawTensor(_random, 2, 3, 4, 4), DrawTensor(_random, 8, 3, 3, 3), null);
        Assert.Equal(ScalarType.BFloat16, y.dtype);
    }

    private sealed unsafe class FailingKernels : CpuKernels
    {
        public override void Convolve(ConvolutionPlan plan, ConvolutionTensors tensors, Team team) => Fail();

        public override void Normalize(NormShape shape, NormTensors tensors, float* output, Team team) => Fail();

        public override void BackpropagateNorm(
            NormShape shape,
            NormTensors tensors,
            NormGradients gradients,
            Team team
        ) => Fail();

        public override void SumPixels(float* values, int pixels, int channels, float* sums, Team team) => Fail();

        private static void Fail() => throw new InsufficientMemoryException();
    }
}
