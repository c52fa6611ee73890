using CsCheck;
using DivCo.Cluster.Devices;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Tests.Devices;

public sealed class DeviceLeasesTests
{
    private static readonly Device[] _devices = [Of("a", 0), Of("a", 1), Of("b", 0), Of("c", 0, "other")];

    [Fact]
    public void A_gang_is_all_or_none()
    {
        var state = DeviceLeases.Grant(
            new DevicePoolState(),
            DeviceLeases.Decide(new DevicePoolState(), _devices, [new("t/0", 2)], "t/0", 2, 2).Lease!
        );
        var second = DeviceLeases.Decide(state, _devices, [new("t/1", 2)], "t/1", 2, 2);
        Assert.Null(second.Lease);
        Assert.Contains("t/0", second.Reason);
        Assert.NotNull(DeviceLeases.Decide(state, _devices, [new("t/1", 1)], "t/1", 1, 1).Lease);
    }

    [Theory]
    [InlineData(1, "3 free", "1 of 4", "t/0")]
    [InlineData(2, "3 free", "2 of 4", "t/0")]
    public void The_reason_for_waiting_names_the_devices_in_use(int leased, params string[] values)
    {
        var state = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, _devices[..leased]));
        Assert.Mentions(DeviceLeases.Decide(state, _devices, [new("t/1", 3)], "t/1", 3, 3).Reason, values);
    }

    [Fact]
    public void A_trial_that_has_begun_gets_only_its_class_and_delays_no_trial_on_another()
    {
        var begun = new WaitingTrial("t/1", 1) { HardwareClass = "other" };
        Assert.Equal("c/cpu0", DeviceLeases.Decide(new(), _devices, [begun], "t/1", 1, 1).Lease!.Devices.Single().Id);

        var busy = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [_devices[3]]));
        var (_, granted) = DeviceLeases.GrantWaiting(
            busy,
            _devices,
            [begun with { AcceptsOtherClass = true }, new("t/2", 1)]
        );
        Assert.Equal(["t/2"], granted.Select(lease => lease.TrialId));
    }

    [Fact]
    public void A_step_gets_devices_by_its_own_class_also_on_servers_without_libtorch()
    {
        Device[] devices =
        [
            ForSteps("a", "x"),
            Of("b", 0) with
            {
                StepHardwareClass = "x",
            },
            Of("c", 0) with
            {
                StepHardwareClass = "y",
            },
        ];
        var lease = Acquire(new("t/0", 2) { Runtime = TrialRuntime.Python }, devices).Lease!;
        Assert.Equal(devices[..2], lease.Devices);
        Assert.Equal("x", lease.GetClass());
        Assert.Equal(devices[1..], Acquire(new("t/0", 2), devices).Lease!.Devices);

        var small = lease with { Devices = [devices[1]], Min = 1 };
        var grown = LeaseGrowth.Decide(DeviceLeases.Grant(new(), small), devices, [], "t/0", small.Token, max: 3);
        Assert.Equal(devices[..2], grown.Lease!.Devices);
    }

    [Fact]
    public void A_built_in_task_says_why_it_gets_no_device_without_libtorch()
    {
        var decision = Acquire(new("t/0", 1), ForSteps("a", "x"));
        Assert.True(decision is { Lease: null, HasProblem: true });
        Assert.Mentions(decision.Reason, "server a", "install-torch");
    }

    [Theory]
    [InlineData(TrialRuntime.Python, TrialRuntime.Libtorch)]
    [InlineData(TrialRuntime.Libtorch, TrialRuntime.Python)]
    public void Steps_and_built_in_tasks_wait_in_one_queue(TrialRuntime first, TrialRuntime second)
    {
        Device[] devices = [Of("a", 0) with { StepHardwareClass = "x" }, Of("a", 1) with { StepHardwareClass = "x" }];
        var busy = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [devices[0]]));
        WaitingTrial[] waiting = [new("u/0", 2) { Runtime = first }, new("v/0", 1) { Runtime = second }];
        Assert.Empty(DeviceLeases.GrantWaiting(busy, devices, waiting).Granted);
    }

    [Fact]
    public void Without_its_class_a_trial_gets_another_only_if_a_user_accepts_that()
    {
        var begun = new WaitingTrial("t/0", 2) { HardwareClass = "gone" };
        var refused = DeviceLeases.Decide(new(), _devices, [begun], "t/0", 2, 2);
        Assert.Equal((null, _devices[0].HardwareClass), (refused.Lease, refused.OtherClass));
        Assert.Null(DeviceLeases.Decide(new(), [], [begun], "t/0", 2, 2).OtherClass);
        Assert.NotNull(
            DeviceLeases.Decide(new(), _devices, [begun with { AcceptsOtherClass = true }], "t/0", 2, 2).Lease
        );
    }

    [Fact]
    public void A_leased_device_that_comes_back_with_another_class_is_lost()
    {
        var state = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [Of("a", 0), Of("b", 0)]));
        var extension = LeaseGrowth.Decide(state, [Of("a", 0, "other"), Of("b", 0)], [], "t/0", 1, 2);
        Assert.Equal(["a/cpu0"], extension.Lost);
        Assert.DoesNotContain(extension.Lease!.Devices, device => device.HardwareClass == "other");
    }

    [Fact]
    public void Whole_silos_come_first_and_hardware_is_never_mixed()
    {
        var lease = DeviceLeases.Decide(new DevicePoolState(), _devices, [new("t/0", 2)], "t/0", 2, 2).Lease!;
        Assert.Equal(["a/cpu0", "a/cpu1"], lease.Devices.Select(device => device.Id));
        Assert.Null(DeviceLeases.Decide(new DevicePoolState(), _devices, [new("t/0", 4)], "t/0", 4, 4).Lease);
    }

    [Fact]
    public void A_small_trial_leaves_whole_silos_free()
    {
        Assert.Equal(["b/cpu0"], DeviceLeases.Choose(_devices[..3], 1).Select(device => device.Id));
        Assert.Equal(_devices[..3], DeviceLeases.Choose(_devices[..3], 3));
        Assert.Equal(_devices[..2], DeviceLeases.Choose(_devices[..3], 2));
    }

    [Fact]
    public void A_small_trial_does_not_overtake_a_large_one_unless_the_cluster_cannot_serve_that()
    {
        var state = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [_devices[0]]));
        Assert.Null(DeviceLeases.Decide(state, _devices[..3], [new("t/1", 3), new("t/2", 1)], "t/2", 1, 1).Lease);
        Assert.NotNull(DeviceLeases.Decide(state, _devices, [new("t/1", 9), new("t/2", 1)], "t/2", 1, 1).Lease);
    }

    [Fact]
    public void Tokens_grow_and_an_old_one_releases_nothing()
    {
        var first = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [_devices[0]]));
        var second = DeviceLeases.Grant(
            DeviceLeases.Release(first, "t/0", 1),
            DeviceLeases.Decide(first, _devices, [new("t/1", 1)], "t/1", 1, 1).Lease!
        );
        Assert.Equal(2, second.LastToken);
        Assert.Equal(["t/1"], DeviceLeases.Release(second, "t/1", 1).Leases.Keys);
        Assert.Empty(DeviceLeases.Release(second, "t/1", 2).Leases);
    }

    [Fact]
    public void No_device_is_ever_leased_twice()
    {
        Gen.Int[1, 4]
            .Array[1, 12]
            .Sample(counts =>
            {
                var state = new DevicePoolState();
                for (var i = 0; i < counts.Length; i++)
                {
                    var decision = DeviceLeases.Decide(
                        state,
                        _devices,
                        [new($"t/{i}", counts[i])],
                        $"t/{i}",
                        counts[i],
                        counts[i]
                    );
                    state = decision.Lease is { } lease ? DeviceLeases.Grant(state, lease) : state;
                    if (i % 3 == 2 && state.Leases.GetValueOrDefault($"t/{i - 1}") is { } old)
                    {
                        state = DeviceLeases.Release(state, old.TrialId, old.Token);
                        Assert.DoesNotContain(old.TrialId, state.Leases.Keys);
                    }

                    var held = state
                        .Leases.Values.SelectMany(lease => lease.Devices)
                        .Select(device => device.Id)
                        .ToList();
                    Assert.Equal(held.Distinct().Count(), held.Count);
                }
            });
    }

    /// <summary>An autoscaler computes how many servers to run: the number of wanted devices divided by the number of devices of a server.</summary>
    [Fact]
    public void Wanted_devices_are_those_in_use_those_lost_and_the_minimum_of_each_trial_that_may_start()
    {
        Assert.Equal(0, DeviceLeases.CountWanted(new DevicePoolState(), []));
        Assert.Equal(9, DeviceLeases.CountWanted(new DevicePoolState(), [new("t/0", 8) { Max = 16 }, new("u/0", 1)]));

        var state = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [_devices[0]]) { Min = 3 });
        Assert.Equal(3, DeviceLeases.CountWanted(state, []));
        WaitingTrial[] waiting =
        [
            .. Enumerable.Range(1, 5).Select(i => new WaitingTrial($"t/{i}", 2) { MaxConcurrent = 3 }),
        ];
        Assert.Equal(3 + 2 + 2, DeviceLeases.CountWanted(state, waiting));
    }

    [Fact]
    public void A_server_is_idle_if_it_has_devices_and_no_trial_leases_any()
    {
        var state = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [_devices[0]]));
        Assert.Equal(
            [new("a", "1", 2, 1), new("b", "1", 1, 0), new("control", "1", 0, 0)],
            ServerUse.List(state, _devices, [("control", "1"), ("b", "1"), ("a", "1")])
        );
        Assert.Equal(
            [false, true, false],
            ServerUse.List(state, _devices, [("a", ""), ("b", ""), ("control", "")]).Select(server => server.IsIdle)
        );
    }

    private static LeaseDecision Acquire(WaitingTrial waiter, params Device[] devices) =>
        DeviceLeases.Decide(new(), devices, [waiter], waiter.TrialId, waiter.Min, waiter.Max);

    private static Device ForSteps(string silo, string hardware) =>
        Of(silo, 0, hardware: "") with
        {
            StepHardwareClass = hardware,
            WithoutLibtorch = "run divco install-torch",
        };

    private static Device Of(string silo, int index, string hardware = "cpu") =>
        new($"{silo}/cpu{index}", silo, hardware, new Uri("http://127.0.0.1:1"), "1");
}
