using DivCo.Cluster.Devices;
using DivCo.Cluster.Tests.Devices;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class FaultBlameTests
{
    private const long Gibi = 1L << 30;
    private static readonly DateTimeOffset _now = DateTimeOffset.UnixEpoch;

    private TrialState _state = TrialLifecycle.ApplyOrder(
        new TrialState(),
        new(
            1,
            "hash",
            new TrialSpec { Task = "class_conditional" },
            new Resources { Workers = WorkerCount.Exactly(1) },
            Stop: false,
            []
        )
    );

    [Theory]
    [InlineData(DeviceFaultKind.Error)]
    [InlineData(DeviceFaultKind.Hang)]
    public void Devices_that_fail_their_tests_never_count_for_the_trial(DeviceFaultKind kind)
    {
        for (var number = 0; number < 7; number++)
        {
            Meet(Gpu(number), kind, passesTest: false);
        }

        Assert.Equal((TrialPhase.Running, 0, 0), (_state.Phase, _state.Crashes.Count, _state.Faults.Hangs));
        Assert.Empty(_state.Faults.Open);
    }

    [Theory]
    [InlineData(DeviceFaultKind.Error)]
    [InlineData(DeviceFaultKind.Hang)]
    public void A_fault_that_follows_the_trial_to_tested_devices_is_its_own_and_counts_only_against_the_first(
        DeviceFaultKind kind
    )
    {
        Assert.Equal([true, false, false], Enumerable.Range(0, 3).Select(number => Meet(Gpu(number), kind)).ToList());
        Assert.Equal(TrialPhase.Failed, _state.Phase);
        Assert.Mentions(_state.Reason, "3 times", "fault of a/gpu2", "divco resume t/0");
    }

    [Theory]
    [InlineData(true, TrialPhase.Failed)]
    [InlineData(false, TrialPhase.Running)]
    public void A_last_crash_that_nobody_has_reported_counts_only_if_the_GPU_passes_its_test(
        bool passesTest,
        TrialPhase expected
    )
    {
        var gpu = Gpu(0) with { Driver = "12.9" };
        var lease = new Lease("t/0", 1, [gpu]) { IsExclusive = true };
        _state = TrialLifecycle.AssignLease(_state, lease) with
        {
            Crashes = new() { Count = 2, Watched = [gpu] },
        };
        var restarted = gpu with { Incarnation = "2", IsUntested = !passesTest };
        var view = new TrialView(lease with { Devices = [restarted] }, "", null, _now) { Announced = [restarted] };
        for (var round = 0; round < 3; round++)
        {
            _state = TrialLifecycle.Next(_state, view, QuorumTimeouts.Default).State;
        }

        Assert.Equal(expected, _state.Phase);
    }

    [Fact]
    public void A_step_that_fails_on_three_GPUs_that_work_ends_its_trial_and_blames_no_server()
    {
        for (var number = 0; number < 3; number++)
        {
            Meet(Gpu(number), DeviceFaultKind.Error, isInChild: true);
        }

        _state = RetryLimit.Check(_state, new TrialView(_state.Lease, "", null, _now))!.State;
        Assert.Equal(TrialPhase.Failed, _state.Phase);
        Assert.Mentions(_state.Reason, "3 times", "fault of a/gpu2");
    }

    [Fact]
    public void A_GPU_that_restarts_alone_is_no_crash_for_the_other_devices_of_its_server()
    {
        var lease = new Lease("t/0", 1, [Gpu(0), Gpu(1).Restart(1)]);
        _state = TrialLifecycle.AssignLease(_state, lease) with { Crashes = new() { Watched = [Gpu(0)] } };
        Assert.Null(CrashLimit.Check(_state, new TrialView(lease, "", null, _now)));

        var fault = new DeviceFault(Gpu(1), 1, DeviceFaultKind.Error, "") { InChild = new(1, 0, "") };
        Assert.Equal([false, true, false], new[] { Gpu(0), Gpu(1), Gpu(1).Restart(1) }.Select(fault.Restarts));
    }

    [Fact]
    public void A_trial_returns_to_a_suspect_only_if_there_is_no_other_device()
    {
        Meet(Gpu(0), DeviceFaultKind.Hang);
        Assert.Equal([Gpu(1)], Acquire(Gpu(0), Gpu(1)).Lease!.Devices);
        Assert.Equal([Gpu(0)], Acquire(Gpu(0), Gpu(1) with { QuarantineReason = "broken" }).Lease!.Devices);
    }

    [Fact]
    public void On_a_crowded_GPU_a_trial_saves_memory_and_then_waits_without_advice_to_shrink()
    {
        var crowded = Gpu(0) with { TakenBytes = 60 * Gibi };
        Meet(crowded, DeviceFaultKind.Crowded);
        Assert.NotNull(Acquire(crowded).Lease);
        Assert.Equal("one_shard", ShortageLimit.ChooseResources(_state).ActivationMemory);

        Meet(crowded, DeviceFaultKind.Crowded);
        Assert.Mentions(Acquire(crowded).Wait!.Reason, "other programs", "25600 MiB", "a/gpu0");
        Assert.Equal((0, 0, null), (_state.Shortages.Count, _state.Crashes.Count, _state.Remark));
        Assert.Same(
            _state.Order!.Resources,
            ShortageLimit.ChooseResources(_state with { Lease = Acquire(Gpu(0)).Lease })
        );
    }

    [Fact]
    public void Free_GPUs_come_first_and_a_trial_that_waits_names_one_that_is_quarantined()
    {
        var broken = Gpu(0) with { QuarantineReason = "ECC error" };
        Assert.Equal([Gpu(2)], Acquire(broken, Gpu(1) with { TakenBytes = 9 * Gibi }, Gpu(2)).Lease!.Devices);
        Assert.Mentions(Acquire(broken).Wait!.Reason, "a/gpu0", "ECC error");
        Assert.Equal(WaitCause.Problem, Acquire(broken).Wait!.Cause);
    }

    [Fact]
    public void A_GPU_that_hangs_again_within_a_day_is_quarantined_for_a_pause()
    {
        var once = new GpuHistory().AddFault(DeviceFaultKind.Hang, "hung", _now);
        Assert.Null(once.QuarantineReason);
        Assert.Null(once.AddFault(DeviceFaultKind.Hang, "hung", _now.AddDays(2)).QuarantineReason);

        var twice = once.AddFault(DeviceFaultKind.Hang, "hung", _now);
        Assert.Equal("hung", twice.QuarantineReason);
        Assert.False(twice.IsTestDue(TimeSpan.FromMinutes(5), _now.AddMinutes(3)));
        Assert.True(twice.IsTestDue(TimeSpan.FromMinutes(5), _now.AddMinutes(4)));
    }

    private static Device Gpu(int number) =>
        new($"a/gpu{number}", "a", "gpu", new Uri("http://127.0.0.1:1"), "1") { MemoryBytes = 80 * Gibi };

    private PoolAnswer Acquire(params Device[] devices) =>
        new TestPool(devices).Ask(new("t/0", 1) { Needs = _state.Faults.Needs });

    /// <summary>Lets the trial meet a fault, and the device's server restart. Returns true if the fault counts against the device.</summary>
    private bool Meet(Device device, DeviceFaultKind kind, bool passesTest = true, bool isInChild = false)
    {
        var lease = new Lease("t/0", 1, [device]) { IsExclusive = _state.Crashes.IsLastTry };
        var fault = new DeviceFault(device, _state.Faults.Epoch + 1, kind, $"fault of {device.Id}")
        {
            InChild = isInChild ? new(_state.Faults.Epoch + 1, 0, $"fault of {device.Id}") : null,
            WasFrugal = _state.Faults.WasCrowded,
        };
        (_state, var blamesDevice) = FaultBlame.Record(TrialLifecycle.AssignLease(_state, lease), fault);
        var view = new TrialView(lease, "", null, _now)
        {
            Announced = [device with { Incarnation = "2", IsUntested = !passesTest }],
        };
        _state = TrialLifecycle.Next(_state, view, QuorumTimeouts.Default).State;
        return blamesDevice;
    }
}
