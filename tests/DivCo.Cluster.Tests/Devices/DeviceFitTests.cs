using DivCo.Cluster.Devices;
using DivCo.Sweeps.Settings;
using static DivCo.Cluster.Tests.Devices.TestPool;

namespace DivCo.Cluster.Tests.Devices;

/// <summary>The scheduler's decisions about hardware classes, unfit servers and workers with several threads.</summary>
public sealed class DeviceFitTests
{
    private readonly TestPool _pool = new([
        .. CreateServer("a", 3),
        .. CreateServer("b", 3),
        .. CreateServer("c", 1, "other"),
    ]);

    [Fact]
    public void A_trial_that_has_begun_gets_only_its_class_and_delays_no_trial_on_another()
    {
        _pool.Ask(new("t/0", 1) { HardwareClass = "other", Max = 2 });
        _pool.Ask(new("t/1", 1) { HardwareClass = "other", AcceptsOtherClass = true });
        _pool.Ask(new("t/2", 1));
        Assert.Equal(("t/0 t/2", "c"), (_pool.Running, _pool.Locate("t/0")));
    }

    [Fact]
    public void Without_its_class_a_trial_gets_another_only_if_a_user_accepts_that()
    {
        var begun = new DeviceRequest("t/0", 2) { HardwareClass = "gone" };
        Assert.Equal("cpu", _pool.Ask(begun).Wait!.OtherClass);
        Assert.Null(new TestPool().Ask(begun).Wait!.OtherClass);
        Assert.NotNull(_pool.Ask(begun with { AcceptsOtherClass = true }).Lease);
    }

    [Fact]
    public void Only_steps_train_on_servers_without_libtorch()
    {
        _pool.Devices =
        [
            CreateServer("a", 1, "")[0] with
            {
                StepHardwareClass = "x",
                WithoutLibtorch = "run divco install-torch",
            },
        ];
        Assert.Mentions(_pool.Ask(new("t/0", 1)).Wait!.Reason, "server a", "install-torch");
        Assert.Equal("x", _pool.Ask(new("u/0", 1) { Runtime = TrialRuntime.Python }).Lease!.GetClass());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_trial_that_waits_for_a_fit_server_leaves_the_unfit_ones_to_others(bool mustRunAlone)
    {
        _pool.Ask(new("t/0", 2));
        _pool.Ask(
            new("t/1", 2)
            {
                Needs = new() { UnfitProcesses = ["b"] },
                MustRunAlone = mustRunAlone,
            }
        );
        _pool.Ask(new("t/2", 3));
        Assert.Equal("t/0 t/2", _pool.Running);
    }

    [Fact]
    public void A_worker_holds_its_cores_on_one_server_until_it_leaves()
    {
        var lease = _pool
            .Ask(
                new("t/0", 1)
                {
                    Threads = 2,
                    Max = 3,
                    Shards = 3,
                }
            )
            .Lease!;
        Assert.Equal(["a/cpu0", "b/cpu0", "a/cpu1", "b/cpu1"], lease.ListHeld());
        _pool.Ask(new("t/1", 1) { Threads = 3 });
        Assert.Equal(["a/cpu2", "c/cpu0"], _pool.State.FindFree(_pool.Devices).Select(device => device.Id));
    }

    [Theory]
    [InlineData(3, "largest server has 3")]
    [InlineData(0, "no server")]
    public void A_trial_with_too_many_threads_names_the_fix(int cores, string supply)
    {
        _pool.Devices = [.. _pool.Devices.Select(device => device with { SiloCores = cores })];
        var wait = _pool.Ask(new("t/0", 1) { Threads = 4 }).Wait!;
        Assert.Equal(WaitCause.Problem, wait.Cause);
        Assert.Mentions(wait.Reason, "trial.threads", supply, "cpu:4");
    }
}
