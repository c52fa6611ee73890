using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests the inputs for which we have no kernel. The images are so narrow that their middle column is mirrored to both sides.</summary>
public sealed class GpuPaddingTests : NullGpuTest
{
    [Fact]
    public void Reflection_in_float64_has_the_values_and_the_gradient_of_a_CPU()
    {
        Assert.Equal(Pad(ComputeDevice.Cpu), Pad(Gpu(1)));

        static double[] Pad(ComputeDevice device)
        {
            using var scope = NewDisposeScope();
            var images = device.Range(2 * 3 * 5 * 3).to(float64).view(2, 3, 5, 3).requires_grad_();
            var padded = Layers.PadReflected(images, 1);
            autograd.backward([padded], [padded.detach()], inputs: [images]);
            return ComputeDevice.Read<double>(cat([padded.detach().flatten(), images.grad!.flatten()]));
        }
    }

    [Fact]
    public void An_empty_batch_gets_the_padded_size()
    {
        using var scope = NewDisposeScope();
        Assert.Equal([0, 3, 7, 5], Layers.PadReflected(Gpu(1).Zeros([0, 3, 5, 3]), 1).shape);
    }
}
