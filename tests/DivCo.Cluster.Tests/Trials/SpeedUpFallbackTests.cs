using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class SpeedUpFallbackTests
{
    private static readonly TrialSpec _builtIn = new() { Task = "class_conditional" };
    private static readonly TrialSpec _step = new() { Step = "train.py:Step" };

    [Theory]
    [InlineData("nothing", true, true)]
    [InlineData("a crash", false, true)]
    [InlineData("two crashes", false, false)]
    [InlineData("an error of a GPU", false, true)]
    [InlineData("a hang", false, false)]
    [InlineData("a failed quorum", false, true)]
    [InlineData("two failed quorums", false, false)]
    [InlineData("two shortages", false, true)]
    public void Graphs_end_after_any_failure_and_direct_copies_before_the_last_try(
        string failure,
        bool keepsGraphs,
        bool keepsCopies
    )
    {
        var state = Settle(Meet(Start(_builtIn), failure), gpus: 2);
        var resources = RouteFallback.Apply(state, SpeedUpFallback.ChooseResources(state));
        Assert.Equal((keepsGraphs, keepsCopies), (resources.CudaGraphs, !resources.HasRoute));
        Assert.Equal(!keepsCopies, state.Remark?.Contains("route: grpc", StringComparison.Ordinal) == true);
    }

    [Theory]
    [InlineData("a hang", true)]
    [InlineData("two exceptions", true)]
    [InlineData("two crashed children", false)]
    [InlineData("two failed quorums", false)]
    public void A_step_keeps_NCCL_after_failures_of_its_own_code(string failure, bool keepsRoute)
    {
        var state = Settle(Meet(Start(_step), failure), gpus: 2);
        Assert.Equal((false, !keepsRoute), (state.HaveGraphsFailed, state.HasRouteFailed));
    }

    [Fact]
    public void Progress_does_not_bring_graphs_back_but_a_new_run_does()
    {
        var state = Settle(Meet(Start(_builtIn), "two crashes"), gpus: 1) with { Crashes = new() };
        Assert.Mentions(state.Remark, "without CUDA graphs", "cuda_graphs: false");
        Assert.Equal((false, false), (SpeedUpFallback.ChooseResources(state).CudaGraphs, state.HasRouteFailed));

        var resumed = TrialLifecycle.ApplyOrder(state, state.Order! with { Run = 2 });
        Assert.True(SpeedUpFallback.ChooseResources(resumed).CudaGraphs);
    }

    [Fact]
    public void A_trial_on_CPUs_has_nothing_to_give_up() =>
        Assert.Null(Settle(Meet(Start(_builtIn), "two crashes"), gpus: 0).Remark);

    private static TrialState Start(TrialSpec trial)
    {
        var resources = new Resources { Workers = WorkerCount.Exactly(2), CudaGraphs = true };
        return TrialLifecycle.ApplyOrder(new TrialState(), new(1, "hash", trial, resources, Stop: false, []));
    }

    private static TrialState Meet(TrialState state, string failure) =>
        failure switch
        {
            "nothing" => state,
            "a crash" => state with { Crashes = new() { Count = 1 } },
            "two crashes" => state with { Crashes = new() { Count = 2 } },
            "an error of a GPU" => FaultBlame.Record(state, new(CreateGpu(0), 1, DeviceFaultKind.Error, "")).State,
            "a hang" => state with
            {
                Crashes = new() { Count = 1 },
                Faults = new() { Hangs = 1 },
            },
            "a failed quorum" => state with { Quorum = new() { Failures = 1 } },
            "two failed quorums" => state with { Quorum = new() { Failures = 2 } },
            "two shortages" => state with
            {
                Quorum = new() { Failures = 2 },
                Shortages = new(Count: 2),
            },
            "two exceptions" => FailTwice(state, hasEnded: false),
            "two crashed children" => FailTwice(state, hasEnded: true),
            _ => throw new ArgumentException(failure),
        };

    private static TrialState FailTwice(TrialState state, bool hasEnded) =>
        state with
        {
            Retries = new()
            {
                Training = new(Count: 2),
                Last = new(2, 0, "") { HasEnded = hasEnded },
            },
        };

    /// <summary>Carries out all decisions for a trial with two devices, of which so many are GPUs.</summary>
    private static TrialState Settle(TrialState state, int gpus)
    {
        Device[] devices =
        [
            .. Enumerable.Range(0, 2).Select(n => CreateGpu(n) with { Driver = n < gpus ? "12.9" : "" }),
        ];
        var view = new TrialView(new Lease("t/0", 1, devices), "", null, DateTimeOffset.UnixEpoch);
        for (var round = 0; round < 2; round++)
        {
            state = SpeedUpFallback.Check(state, view)?.State ?? state;
        }

        Assert.Null(SpeedUpFallback.Check(state, view));
        return state;
    }

    private static Device CreateGpu(int number) =>
        new($"a/gpu{number}", "a", "gpu", new Uri("http://127.0.0.1:1"), "1");
}
