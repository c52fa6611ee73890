using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class OutOfMemoryTests
{
    private static readonly Device _device = new("a/gpu0", "a", "gpu", new Uri("http://127.0.0.1:1"), "1");
    private static readonly TrialView _view = new(new Lease("t/0", 1, [_device]), "", null, DateTimeOffset.UnixEpoch);

    [Fact]
    public void The_third_quorum_that_runs_short_ends_the_trial_until_a_user_resumes_it()
    {
        var state = TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 1));
        foreach (var epoch in (uint[])[1, 1, 3, 1, 3])
        {
            state = RunShort(state, epoch);
        }

        Assert.Equal(TrialPhase.Running, Next(state).Phase);

        state = Next(RunShort(state, epoch: 5));
        Assert.Equal(TrialPhase.Failed, state.Phase);
        Assert.True(state.Retries.IsOutOfMemory);
        Assert.Mentions(state.Reason, "out of memory", "needed 2 GiB", "use less", "divco resume t/0");
        Assert.False(TrialLifecycle.ApplyOrder(state, Order(run: 2)).Retries.IsOutOfMemory);
    }

    [Theory]
    [InlineData(8, 8, 0, true, "1 1 1 2 4 8")]
    [InlineData(8, 3, 0, true, "1 1 1 2 3")]
    [InlineData(4, 3, 0, true, "1 1 1 2")]
    [InlineData(1, 8, 0, true, "1 1 1")]
    [InlineData(8, 8, 8, true, "1 1 1")]
    [InlineData(8, 8, 0, false, "1 1 1")]
    public void A_trial_that_may_grow_tries_more_GPUs_before_it_fails(
        int shards,
        int devices,
        int cores,
        bool grows,
        string tries
    )
    {
        var order = Order(run: 1) with { Resources = grows ? WorkerCount.OpenIfAbsent(new()) : new() };
        order.Trial.Shards = new() { Data = shards };
        var view = _view with { Announced = [.. Enumerable.Repeat(_device with { SiloCores = cores }, devices)] };
        var state = TrialLifecycle.ApplyOrder(new TrialState(), order);
        List<int> sizes = [];
        for (var epoch = 1u; epoch < 10 && !state.Phase.HasEnded(); epoch++)
        {
            sizes.Add(state.Size.Min);
            state = RunShort(state, epoch);
            var decision = RetryLimit.Check(state, view);
            state = decision?.Done ?? decision?.State ?? state;
        }

        Assert.Equal(tries, string.Join(' ', sizes));
    }

    [Theory]
    [InlineData(2, "8 devices, or set trial.shards.data: 2")]
    [InlineData(8, "parts of its batch")]
    public void A_loop_gets_a_device_for_each_shard_and_smaller_batches(int workers, string words)
    {
        var trial = new TrialSpec
        {
            BatchSize = 64,
            Shards = new() { Data = 8 },
        };
        var advice = TrainingWay.Python.AdviseMemory(trial, new() { Workers = WorkerCount.Exactly(1) }, workers);
        Assert.Mentions(advice, words, "docs/multi-gpu.md");
    }

    [Theory]
    [InlineData(8, "direct", true)]
    [InlineData(2, "direct", false)]
    [InlineData(1, "direct", false)]
    [InlineData(8, "grpc", false)]
    public void Workers_on_the_direct_route_learn_how_to_shrink_NCCL(int workers, string route, bool learns)
    {
        var trial = new TrialSpec
        {
            BatchSize = 64,
            Shards = new() { Data = 8 },
        };
        var resources = new Resources { Workers = WorkerCount.Exactly(1), Route = route };
        var advice = TrainingWay.Python.AdviseMemory(trial, resources, workers);
        Assert.Equal(learns, advice.Contains("NCCL_MAX_CTAS", StringComparison.Ordinal));
    }

    private static TrialState RunShort(TrialState state, uint epoch)
    {
        var failure = new WorkerFailure(epoch, 0, "needed 2 GiB")
        {
            MemoryAdvice = "use less",
            Workers = state.Size.Min,
        };
        return RetryLimit.Count(state, failure, _view.Now);
    }

    private static TrialState Next(TrialState state) => TrialLifecycle.Next(state, _view, QuorumTimeouts.Default).State;

    private static TrialOrder Order(int run) =>
        new(
            run,
            "hash",
            new TrialSpec { Task = "class_conditional" },
            new Resources { Workers = WorkerCount.Exactly(2), ActivationMemory = "all_shards" },
            Stop: false,
            []
        );
}
