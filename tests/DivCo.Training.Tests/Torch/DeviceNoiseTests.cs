using DivCo.Engine.RandomNumbers;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

public sealed class DeviceNoiseTests
{
    [Theory]
    [InlineData(0, 0, 6)]
    [InlineData(123_456, 7, 5)]
    public void Noise_drawn_on_a_device_equals_that_of_the_host(int step, int first, int length) =>
        AssertEqualsHost(ComputeDevice.Cpu, step, first, length);

    internal static void AssertEqualsHost(ComputeDevice device, int step, int first, int length)
    {
        const ulong seed = 0xFEDC_BA98_7654_3210;
        const int samples = 40,
            indices = 8;
        var expected = new float[indices * samples * length];
        for (var i = 0; i < indices * samples; i++)
        {
            NormalDistribution.Draw(
                new PhiloxSequence(seed, StreamPurpose.ContentNoise),
                step,
                first + (i % samples),
                i / samples,
                expected.AsSpan(i * length, length)
            );
        }

        using var scope = NewDisposeScope();
        var key = device.Upload(DeviceNoise.CreateKey(seed, step));
        var actual = DeviceNoise.Draw(key, StreamPurpose.ContentNoise, first, samples, indices, length);
        Assert.Equal([indices, samples, length], actual.shape);
        Assert.All(expected.Zip(ComputeDevice.Read<float>(actual)), pair =>
            Assert.InRange(pair.Second, MathF.BitDecrement(pair.First), MathF.BitIncrement(pair.First))
        );
    }
}
