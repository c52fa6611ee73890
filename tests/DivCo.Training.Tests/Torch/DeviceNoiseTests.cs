using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

public sealed class DeviceNoiseTests
{
    [Theory]
    [InlineData(4)]
    [InlineData(16)]
    [InlineData(1004)]
    public void Vector_instructions_give_the_words_of_single_blocks(int length)
    {
        const ulong Key = ulong.MaxValue - 5;
        var drawn = new float[length];
        Philox.FillUniforms(uint.MaxValue, 7, 0x8000_0001, Key, drawn);
        Assert.Equal(
            from number in Enumerable.Range(0, length / 4)
            let block = Philox.Block((uint)number, uint.MaxValue, 7, 0x8000_0001, Key)
            from word in new[] { block.X0, block.X1, block.X2, block.X3 }
            select (float)(((word / 512) + 0.5) / (1 << 23)),
            drawn
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public void Kernels_that_draw_in_several_parts_give_the_same_numbers()
    {
        using var scope = NewDisposeScope();
        var likeGpu = new ComputeDevice(ComputeDevice.Cpu.Device, "") { KeepsInputs = true };
        var addresses = DeviceNoise.CreateAddresses(StreamPurpose.RealDropout, 9, (0, 0), (1, 0), (1, 2));
        var expected = DeviceNoise.DrawUniforms(ComputeDevice.Cpu, seed: 3, addresses, length: 6_000_000);
        var actual = DeviceNoise.DrawUniforms(likeGpu, seed: 3, addresses, length: 6_000_000);
        Assert.True(ComputeDevice.Read<bool>(expected.eq(actual).all())[0]);
    }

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
            LatentAugmentation.DrawNormals(
                new PhiloxStream(seed, StreamPurpose.ContentNoise),
                step,
                first + (i % samples),
                i / samples,
                expected.AsSpan(i * length, length)
            );
        }

        using var scope = NewDisposeScope();
        var actual = DeviceNoise.Draw(
            device,
            seed,
            StreamPurpose.ContentNoise,
            device.From<long>([step]),
            first,
            samples,
            indices,
            length
        );
        Assert.Equal([indices, samples, length], actual.shape);
        Assert.All(expected.Zip(ComputeDevice.Read<float>(actual)), pair =>
            Assert.InRange(pair.Second, MathF.BitDecrement(pair.First), MathF.BitIncrement(pair.First))
        );
    }
}
