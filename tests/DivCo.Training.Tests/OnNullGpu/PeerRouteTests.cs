using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests with GPUs whose direct copies deliver zeros.</summary>
public sealed class PeerRouteTests : NullGpuTest
{
    [Theory]
    [InlineData(1, "4 bytes")]
    [InlineData(1024, "1024 bytes")]
    public async Task GPUs_whose_copies_are_wrong_copy_through_the_host_and_give_the_results_of_one_GPU(
        int brokenFrom,
        string named
    )
    {
        var trial = GpuTrial.Create("classes", dataShards: 3, negativeShards: 2);
        trial = trial with { Config = trial.Config with { Steps = 4 } };
        var expected = await trial.Train(Gpu, 1);

        Set("broken_peers", $"{brokenFrom}");
        using var routes = new UntestedRoutes();
        var actual = await trial.Train(Gpu, 3);
        Assert.Equal(expected, actual);
        Assert.Collection(
            Gpu(0).CopyWarnings,
            warning => Assert.Mentions(warning, "cuda:1", "cuda:0", "host", named, "IOMMU"),
            warning => Assert.Mentions(warning, "cuda:2", "cuda:0", "host", named, "IOMMU")
        );
    }

    /// <summary>A fault that only shows in larger copies than the largest test does no harm, because no copy is that large.</summary>
    [Theory]
    [InlineData(16 << 20, false)]
    [InlineData((16 << 20) + 1, true)]
    public void No_copy_is_larger_than_a_tested_one(int brokenFrom, bool isUsed)
    {
        const int length = 5 << 20;
        Set("broken_peers", $"{brokenFrom}");
        using var scope = NewDisposeScope();
        var route = new PeerRoute(Gpu(0), Gpu(1));
        Assert.True(route.CanCopy(1 << 20));
        Assert.Equal(isUsed, route.CanCopy(length * sizeof(float)));
        Assert.Equal(isUsed, route.CanCopy(4));
        if (!isUsed)
        {
            return;
        }

        var source = Gpu(0).Range(length).to(float32);
        var target = Gpu(1).Zeros([length]);
        var expected = ComputeDevice.Read<float>(source);
        _ = ComputeDevice.Read<float>(target);
        route.Copy(source, target);
        Gpu(1).Gpu!.Call("cuStreamSynchronize", Gpu(1).Gpu!.StreamFrom(Gpu(0).Gpu!));
        Assert.True(ComputeDevice.Read<float>(target).AsSpan().SequenceEqual(expected));
    }

    /// <summary>Makes the first three GPUs test their routes again, now and after the test.</summary>
    private sealed class UntestedRoutes : IDisposable
    {
        public UntestedRoutes() => Dispose();

        public void Dispose()
        {
            for (var number = 0; number < 3; number++)
            {
                Gpu(number).Gpu!.Routes.Clear();
            }
        }
    }
}
