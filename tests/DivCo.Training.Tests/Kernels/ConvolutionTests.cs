using DivCo.Tasks.Kernels;
using DivCo.Tasks.Torch;
using static DivCo.Training.Tests.Kernels.KernelCases;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Compares our convolutions of random shapes with libtorch's in float64.</summary>
public sealed unsafe class ConvolutionTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Each_method_is_right_stays_in_its_tensors_and_has_the_same_bits_for_all_vectors_and_threads(int taps)
    {
        var random = new Random(taps);
        for (var number = 0; number < 60; number++)
        {
            using var scope = NewDisposeScope();
            var shape = DrawShape(random, number);
            var given = DrawOperands(random, shape);
            var bias = DrawTensor(random, shape.Maps);
            var found = RunEveryWay(
                (kernels, team, memory) => Convolve(new(shape, taps), given, bias, kernels, team, memory)
            );

            var x = given[0].to(float64).requires_grad_();
            var weight = given[2].to(float64).requires_grad_();
            var y = Layers.Convolve(x, weight, bias.to(float64), shape.Down.Stride, shape.Down.Padding);
            var gradients = autograd.grad([y], [x, weight], [given[1].to(float64)]);
            Compare("images", gradients[0].permute(0, 2, 3, 1), found[0]);
            Compare("maps", y.permute(0, 2, 3, 1), found[1]);
            Compare("weights", gradients[1], found[2]);

            void Compare(string name, Tensor expected, float[] values) =>
                AssertClose(expected, ComputeDevice.Cpu.From<float>(values, expected.shape), $"{name} of {shape}");
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_layer_has_the_first_and_second_derivatives_of_float64(bool isTransposed)
    {
        var random = new Random(isTransposed ? 5 : 4);
        for (var number = 1; number <= 60; number++)
        {
            using var scope = NewDisposeScope();
            var shape = DrawShape(random, (2 * number) + 1);
            var given = DrawOperands(random, shape);
            var x = given[isTransposed ? 1 : 0];
            var bias = DrawTensor(random, isTransposed ? shape.Channels : shape.Maps);
            var (stride, padding) = (shape.Down.Stride, shape.Down.Padding);
            long[] extra = [FindExtra(shape.Down), FindExtra(shape.Across)];
            AssertSameDerivatives(
                random,
                [number % 2 == 0 ? x : ChannelsLast.Convert(x), given[2], bias],
                inputs =>
                    isTransposed
                        ? Layers.ConvolveTransposed(inputs[0], inputs[1], inputs[2], stride, padding, extra)
                        : Layers.Convolve(inputs[0], inputs[1], inputs[2], stride, padding),
                $"{shape}"
            );
        }

        static int FindExtra(ConvolutionAxis axis) => (axis.Image + (2 * axis.Padding) - axis.Kernel) % axis.Stride;
    }

    [Theory]
    [InlineData(3, 1, 3)]
    [InlineData(4, 2, 2)]
    [InlineData(1, 1, 1)]
    public void Large_layers_get_the_method_with_the_fewest_multiplications(int kernel, int stride, int taps)
    {
        var axis = new ConvolutionAxis(Image: 32, Map: 32 / stride, kernel, stride, Padding: (kernel - 1) / 2);
        Assert.Equal(taps, ConvolutionPlan.For(new(Rows: 8, Channels: 64, Maps: 64, axis, axis)).Taps);
    }

    /// <summary>Returns images, maps and weights.</summary>
    private static Tensor[] DrawOperands(Random random, ConvolutionShape shape) =>
        [
            DrawTensor(random, shape.Rows, shape.Channels, shape.Down.Image, shape.Across.Image),
            DrawTensor(random, shape.Rows, shape.Maps, shape.Down.Map, shape.Across.Map),
            DrawTensor(random, shape.Maps, shape.Channels, shape.Down.Kernel, shape.Across.Kernel),
        ];

    /// <summary>Computes each of the three operands from the two others.</summary>
    private static float[][] Convolve(
        ConvolutionPlan plan,
        Tensor[] given,
        Tensor bias,
        CpuKernels kernels,
        Team team,
        GuardedMemory memory
    )
    {
        var lengths = Array.ConvertAll(given, operand => (int)operand.NumberOfElements);
        var inputs = new ConvolutionTensors
        {
            Images = memory.Copy(ComputeDevice.Read<float>(given[0].permute(0, 2, 3, 1))),
            Maps = memory.Copy(ComputeDevice.Read<float>(given[1].permute(0, 2, 3, 1))),
            Weights = memory.Copy(ComputeDevice.Read<float>(given[2])),
        };
        var forward = inputs with
        {
            Bias = memory.Copy(ComputeDevice.Read<float>(bias)),
            NewMaps = memory.Take(lengths[1]),
        };
        var backward = inputs with { NewImages = memory.Take(lengths[0]), NewWeights = memory.Take(lengths[2]) };
        kernels.Convolve(plan, forward, team);
        kernels.Convolve(plan, backward, team);
        return
        [
            GuardedMemory.Read(backward.NewImages, lengths[0]),
            GuardedMemory.Read(forward.NewMaps, lengths[1]),
            GuardedMemory.Read(backward.NewWeights, lengths[2]),
        ];
    }
}
