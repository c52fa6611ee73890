using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class DeviceNoiseGpuTests : NullGpuTest
{
    [Fact]
    public void A_GPU_draws_the_numbers_of_a_CPU()
    {
        using var scope = NewDisposeScope();
        Assert.Equal(Draw(ComputeDevice.Cpu), Draw(Gpu(1)));

        static float[] Draw(ComputeDevice device) =>
            ComputeDevice.Read<float>(
                DeviceNoise.DrawUniforms(
                    device,
                    ulong.MaxValue - 5,
                    device.Upload(
                        DeviceNoise.CreateAddresses(StreamPurpose.EvaluationNoise, 123_456, (7, 19), (int.MaxValue, 0))
                    ),
                    length: 76
                )
            );
    }
}
