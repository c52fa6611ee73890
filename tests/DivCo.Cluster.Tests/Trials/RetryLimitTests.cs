using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Devices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class RetryLimitTests
{
    private static readonly DateTimeOffset _now = new(2026, 11, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly Lease _lease = new(
        "t/0",
        1,
        [new("a/cpu0", "a", "cpu", new Uri("http://127.0.0.1:1"), "1")]
    );
    private static readonly TrialSpec _trial = new()
    {
        Steps = 100,
        Checkpoint = new() { Every = 10, KeepLast = 1 },
    };

    private TrialState _state = new()
    {
        Order = new(1, "hash", _trial, new Resources { Workers = WorkerCount.Exactly(1) }, false, []),
        Phase = TrialPhase.Running,
        Lease = _lease,
        Quorum = new() { Phase = QuorumPhase.Halting },
    };

    [Theory]
    [InlineData(true, 45, 45, 45)]
    [InlineData(true, 45, 30, 44)]
    [InlineData(false, 45, 45, 46, 46, 47, 47)]
    public void Only_three_failures_without_progress_end_a_trial(bool ends, params int[] updates)
    {
        Array.ForEach(updates, position => Fail(position));
        Assert.Equal(ends, Check(seconds: 0)!.State.Phase == TrialPhase.Failed);
    }

    [Fact]
    public void The_workers_of_one_quorum_count_once()
    {
        Fail(45);
        Assert.Same(_state, RetryLimit.Count(_state, _state.Retries.Last!, _now));
    }

    [Theory]
    [InlineData(0, 2, 10)]
    [InlineData(24, 60, 300)]
    public void A_longer_training_pauses_longer(int hours, params int[] pauses)
    {
        _state = _state with
        {
            Times = new() { Until = _now, Training = TimeSpan.FromHours(hours) },
        };
        foreach (var seconds in pauses)
        {
            Fail(45);
            Assert.Mentions(Check(seconds - 1)!.Reason, $"{seconds} s");
            Assert.Null(Check(seconds));
        }
    }

    [Fact]
    public void A_single_kill_needs_no_pause()
    {
        _state = RetryLimit.Count(_state, new(1, 45, "killed") { HasEnded = true }, _now);
        Assert.Null(Check(seconds: 0));
    }

    [Fact]
    public void A_trial_returns_to_a_device_on_which_it_has_failed_only_without_another_or_after_progress()
    {
        _state = RetryLimit.Count(_state, new(1, 45, "hung") { DeviceId = Gpu(0).Id }, _now);
        _state = RetryLimit.Count(_state, new(1, 45, "hung") { DeviceId = Gpu(1).Id }, _now);
        Assert.Equal(1, _state.Retries.Training.Count);
        Assert.Equal([Gpu(2)], Acquire(Gpu(0), Gpu(1), Gpu(2)).Lease!.Devices);
        Assert.Equal(
            [Gpu(0)],
            Acquire(Gpu(0), Gpu(2) with { Cordon = new(Gpu(2).Id, CordonCause.Device, "broken") }).Lease!.Devices
        );

        _state = _state with { Proposals = [Checkpoint(50, error: null)] };
        Assert.Equal([Gpu(0)], Acquire(Gpu(0), Gpu(2)).Lease!.Devices);
    }

    [Fact]
    public void Each_GPU_gets_a_trial_before_any_gets_a_second() =>
        Assert.Equal([Gpu(2)], Acquire(Gpu(1) with { PlaceOnGpu = 1 }, Gpu(2)).Lease!.Devices);

    [Fact]
    public void Free_GPUs_come_first_and_a_trial_that_waits_names_one_that_is_cordoned()
    {
        var broken = Gpu(0) with { Cordon = new(Gpu(0).Id, CordonCause.Device, "ECC error") };
        Assert.Equal([Gpu(2)], Acquire(broken, Gpu(1) with { TakenBytes = 9L << 30 }, Gpu(2)).Lease!.Devices);
        Assert.Mentions(Acquire(broken).Wait!.Reason, "a/gpu0", "ECC error");
        Assert.Equal(WaitCause.Problem, Acquire(broken).Wait!.Cause);
    }

    [Fact]
    public void A_GPU_that_restarts_alone_is_no_crash_for_the_other_devices_of_its_server()
    {
        var lease = new Lease("t/0", 1, [Gpu(0), Gpu(1).Restart(1)]);
        _state = _state with
        {
            Lease = lease,
            Crashes = new() { Watched = [Gpu(0)] },
        };
        Assert.Null(CrashLimit.Check(_state, new TrialView(lease, "", null, _now)));
    }

    [Fact]
    public void A_stop_ends_the_pause()
    {
        Fail(45);
        _state = _state with { Order = _state.Order! with { Stop = true } };
        Assert.Equal(TrialPhase.Stopped, Check(seconds: 0)!.State.Phase);
    }

    [Fact]
    public void A_step_that_is_cut_short_for_another_trial_costs_no_try_and_frees_its_devices()
    {
        Fail(45);
        Fail(45);
        _state = _state with { PauseReason = "urgent/0 has a higher priority" };
        Fail(45);
        var decision = Check(seconds: 0)!;
        Assert.Equal((TrialPhase.Queued, true), (decision.State.Phase, decision.KeepsPlace));
    }

    [Fact]
    public void A_checkpoint_gets_three_tries_unless_the_one_before_was_given_up()
    {
        List<int> givenUp = [];
        foreach (var step in (int[])[20, 20, 20, 30, 50, 50, 50])
        {
            Fail(updates: 60, step);
            givenUp.Add(_state.Retries.UnmeasuredUntil);
        }

        Assert.Equal([0, 0, 20, 30, 30, 30, 50], givenUp);
        Assert.Null(Check(seconds: 10));
        Assert.Mentions(_state.Warning!, "step 20", "OSError");
    }

    [Fact]
    public void An_unmeasured_checkpoint_replaces_the_old_value_until_it_is_measured()
    {
        var spec = new SweepSpec { Goal = { new Metric { Name = "error" } }, Trial = _trial };
        _state = _state with { Retries = new() { UnmeasuredUntil = 20 } };
        var old = RetryLimit.MarkUnmeasured(_state, Checkpoint(10, error: 0.1));
        var unmeasured = RetryLimit.MarkUnmeasured(_state, Checkpoint(20, error: null));

        var values = Sweeps.Specs.Follow(spec, old, unmeasured);

        Assert.False(old.IsUnmeasured);
        Assert.Equal((20, double.NaN), (values[^1].Step, values[^1].Values[0]));
        Assert.Equal([old, unmeasured], CheckpointLedger.Update([], [old, unmeasured], spec, _trial).Ledger);
        Assert.Equal([0.2], Sweeps.Specs.Follow(spec, old, unmeasured, Checkpoint(20, error: 0.2))[^1].Values);
    }

    private static CheckpointEntry Checkpoint(int step, double? error)
    {
        Dictionary<string, double> metrics = error is { } value ? new() { ["error"] = value } : [];
        return new($"step-{step}", "", "", step, 1, metrics, "", "", _now) { HasMetrics = error is not null };
    }

    private static Device Gpu(int number) => new($"a/gpu{number}", "a", "gpu", new Uri("http://127.0.0.1:1"), "1");

    private PoolAnswer Acquire(params Device[] devices) =>
        new TestPool(devices).Ask(new("t/0", 1) { Needs = _state.GetNeeds() });

    private void Fail(long updates, int? measuredStep = null)
    {
        var epoch = (_state.Retries.Last?.Epoch ?? 0) + 1;
        _state = RetryLimit.Count(_state, new(epoch, updates, "OSError") { MeasuredStep = measuredStep }, _now);
    }

    private TrialDecision? Check(int seconds) =>
        RetryLimit.Check(_state, new(_lease, "", null, _now.AddSeconds(seconds)));
}
