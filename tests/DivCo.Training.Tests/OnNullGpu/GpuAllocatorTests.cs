using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class GpuAllocatorTests : NullGpuTest
{
    [Fact]
    public void A_failed_allocation_counts_for_its_GPU_but_releasing_memory_does_not()
    {
        Gpu(0).ReleaseMemory();
        Assert.False(Gpu(0).HasRunShort);

        Assert.ThrowsAny<ExternalException>(() => Gpu(0).Empty([1L << 40]));
        Gpu(0).ReleaseMemory();
        Assert.True(Gpu(0).HasRunShort);
        Assert.False(Gpu(1).HasRunShort);
    }

    [Fact]
    public void Releasing_memory_frees_what_no_tensor_uses()
    {
        using var kept = Gpu(1).Empty([1 << 30], ScalarType.Byte);
        Gpu(1).Empty([2L << 30], ScalarType.Byte).Dispose();
        Assert.InRange(Gpu(1).ReservedBytes, 3L << 30, long.MaxValue);

        Gpu(1).ReleaseMemory();
        Assert.InRange(Gpu(1).ReservedBytes, 1L << 30, (2L << 30) - 1);
    }

    /// <summary>libtorch would throw an exception of C++, which ends the process.</summary>
    [Fact]
    public void A_lost_GPU_releases_nothing()
    {
        Gpu(1).Empty([1 << 30], ScalarType.Byte).Dispose();
        Set("fail", "launch:700");
        Assert.ThrowsAny<ExternalException>(Gpu(1).ThrowIfLost);
        Gpu(1).ReleaseMemory();
        Assert.InRange(Gpu(1).ReservedBytes, 1L << 30, long.MaxValue);
    }

    /// <summary>libtorch reports nothing here, and keeps the other kernel when there is room again.</summary>
    [Fact]
    public void A_convolution_whose_workspace_does_not_fit_gives_other_bits_and_is_noticed()
    {
        Set("workspaces", "1");
        using var scope = NewDisposeScope();
        var gpu = Gpu(2);
        var images = gpu.Zeros([7, 3, 500, 500]).fill_(1);
        var weights = gpu.Zeros([1, 3, 1, 1]).fill_(1);
        Assert.Equal(3, gpu.ComputeExactly(Convolve));

        gpu.ReleaseMemory();
        Set("mib", $"{(long)(gpu.Gpu!.UsedMemoryShare * 81920) + 24}");
        Assert.Throws<GpuOutOfMemoryException>(() => gpu.ComputeExactly(Convolve));

        Set("mib", "81920");
        Assert.NotEqual(3, Convolve());
        Assert.Throws<GpuOutOfMemoryException>(() => gpu.ComputeExactly(Convolve));

        float Convolve()
        {
            using var output = nn.functional.conv2d(images, weights);
            return ComputeDevice.Read<float>(output)[0];
        }
    }
}
