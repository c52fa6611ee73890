using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Trials;

public sealed class RouteFallbackTests
{
    [Fact]
    public void After_a_fault_all_workers_use_gRPC_until_a_user_resumes_the_trial()
    {
        var resources = new Resources { Workers = WorkerCount.Exactly(2), Route = "direct" };
        var order = new TrialOrder(1, "hash", new TrialSpec { Task = "tensors" }, resources, Stop: false, []);
        var state = RouteFallback.Record(TrialLifecycle.ApplyOrder(new TrialState(), order), "first cause");
        Assert.Equal("grpc", RouteFallback.Apply(state, resources).Route);
        Assert.Mentions(state.Warning!, "gRPC", "first cause");
        Assert.Same(state, RouteFallback.Record(state, "second cause"));

        var resumed = TrialLifecycle.ApplyOrder(state, order with { Run = 2 });
        Assert.Equal("direct", RouteFallback.Apply(resumed, resources).Route);
    }
}
