using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class DirectCopyFallbackTests
{
    private static readonly TrialSpec _builtIn = new() { Task = "class_conditional" };
    private static readonly TrialSpec _step = new() { Module = "train.py:Step" };

    [Theory]
    [InlineData("nothing", true)]
    [InlineData("a crash", true)]
    [InlineData("two crashes", false)]
    [InlineData("a hang", false)]
    [InlineData("a failed quorum", true)]
    [InlineData("two failed quorums", false)]
    [InlineData("two OOMs", true)]
    public void Direct_copies_end_before_the_last_try(string failure, bool keepsCopies)
    {
        var state = Settle(Meet(Start(_builtIn), failure), gpus: 2);
        Assert.Equal(keepsCopies, !RouteFallback.Apply(state, state.Order!.Resources).HasRoute);
        Assert.Equal(!keepsCopies, state.Warning?.Contains("route: grpc", StringComparison.Ordinal) == true);
    }

    [Theory]
    [InlineData("a hang", true)]
    [InlineData("two exceptions", true)]
    [InlineData("two crashed children", false)]
    [InlineData("two failed quorums", false)]
    public void A_step_keeps_NCCL_after_failures_of_its_own_code(string failure, bool keepsRoute)
    {
        var state = Settle(Meet(Start(_step), failure), gpus: 2);
        Assert.Equal(!keepsRoute, state.HasRouteFailed);
    }

    [Fact]
    public void A_trial_on_CPUs_has_nothing_to_give_up() =>
        Assert.Null(Settle(Meet(Start(_builtIn), "two crashes"), gpus: 0).Warning);

    private static TrialState Start(TrialSpec trial)
    {
        var resources = new Resources { Workers = WorkerCount.Exactly(2) };
        return TrialLifecycle.ApplyOrder(new TrialState(), new(1, "hash", trial, resources, Stop: false, []));
    }

    private static TrialState Meet(TrialState state, string failure) =>
        failure switch
        {
            "nothing" => state,
            "a crash" => state with { Crashes = new() { Count = 1 } },
            "two crashes" => state with { Crashes = new() { Count = 2 } },
            "a hang" => state with { Retries = new() { Hangs = 1 } },
            "a failed quorum" => state with { Quorum = new() { Failures = 1 } },
            "two failed quorums" => state with { Quorum = new() { Failures = 2 } },
            "two OOMs" => state with
            {
                Quorum = new() { Failures = 2 },
                Retries = new()
                {
                    Training = new(Count: 2),
                    Last = new(2, 0, "") { MemoryAdvice = "use less" },
                },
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
        state = RouteFallback.Check(state, view)?.State ?? state;
        Assert.Null(RouteFallback.Check(state, view));
        return state;
    }

    private static Device CreateGpu(int number) =>
        new($"a/gpu{number}", "a", "gpu", new Uri("http://127.0.0.1:1"), "1");
}
