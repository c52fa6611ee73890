using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class GpuStateTests : NullGpuTest
{
    [Fact]
    public void Copying_and_replacing_a_state_allocates_no_copy_on_the_GPU()
    {
        var config = TestTrials.Config() with { Model = TestTrials.Config().Model with { Width = 128 } };
        using var source = new BuiltInReplica(config with { Seed = 5 }, TestTrials.Modes, ComputeDevice.Cpu);
        using var replica = new BuiltInReplica(config, TestTrials.Modes, Gpu(0));
        using var sent = new MemoryStream();
        source.Write(sent);
        sent.Position = 0;
        var initial = replica.Sha256();

        // A copy of a network's weights would need a new block from the driver. Pieces fit into those that drawing has left.
        var before = Counters(0);
        using var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        replica.Receive(sent, sent.Length, 0, source.Sha256(), TestContext.Current.CancellationToken);

        Assert.Equal(0, (Counters(0) - before).Allocations);
        Assert.Equal((initial, source.Sha256()), (copy.Canonical.Sha256(0), replica.Sha256()));
    }
}
