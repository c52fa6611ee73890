using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class GpuFingerprintTests : NullGpuTest
{
    [Fact]
    public void GPUs_of_one_kind_share_one_measurement_of_all_three_precisions()
    {
        var fingerprint = KernelFingerprint.For(Gpu(0));
        Assert.Mentions(Gpu(0).HardwareClass, fingerprint.Float32, "tf32", fingerprint.Bf16);
        Assert.NotEqual(fingerprint.Float32, fingerprint.Bf16);

        var other = ComputeDevice.OpenGpu(1, "Null GPU");
        var before = Counters(1).Launches;
        Assert.Equal(Gpu(0).HardwareClass, other.HardwareClass);
        Assert.Equal(before, Counters(1).Launches);
    }

    /// <summary>Only cuDNN's workspaces don't fit, so libtorch reports no error.</summary>
    [Fact]
    public void A_fingerprint_that_was_taken_with_too_little_memory_is_refused_and_leaves_no_trace()
    {
        Set("workspaces", "1");
        var gpu = Gpu(3);
        var expected = KernelFingerprint.Measure(gpu);
        Assert.Equal(KernelFingerprint.For(gpu), expected);

        using (NewDisposeScope())
        {
            // Tensors above 1 MiB lie in segments of 20 MiB. Leave no room for another segment, and fill all but the place of the inputs.
            var inputs = gpu.Empty([2 << 20], ScalarType.Byte);
            Set("mib", $"{(long)(gpu.Gpu!.UsedMemoryShare * 81920) + 18}");
            Assert.ThrowsAny<ExternalException>(() => FillWithLargeTensors(gpu));
            gpu.Gpu.Allocator.Forget();
            inputs.Dispose();

            var refusal = Assert.Throws<TorchUnusableException>(() => KernelFingerprint.Measure(gpu));
            Assert.Mentions(refusal.Message, "cuda:3", "cuDNN", "--devices");
            Assert.Contains(Log.Events, one => one.Kind == "second_engine");
        }

        Set("mib", "81920");
        gpu.Gpu.Allocator.Forget();
        Assert.Equal(expected, KernelFingerprint.Measure(gpu));
    }

    private static void FillWithLargeTensors(ComputeDevice gpu)
    {
        while (true)
        {
            _ = gpu.Empty([(1 << 20) + 1], ScalarType.Byte);
        }
    }
}
