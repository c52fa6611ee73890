using DivCo.Cluster.Devices;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

public sealed class PoolLivenessTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly PoolLiveness _liveness;

    public PoolLivenessTests() => _liveness = new PoolLiveness(TimeSpan.FromSeconds(10), _time);

    [Fact]
    public void A_silent_silo_is_forgotten_and_one_that_repeats_itself_is_not()
    {
        _liveness.Announce("a", [Of("a")]);
        _liveness.Announce("b", [Of("b")]);
        _time.Advance(TimeSpan.FromSeconds(6));
        _liveness.Announce("b", [Of("b")]);
        _time.Advance(TimeSpan.FromSeconds(6));
        Assert.Equal(["a"], _liveness.RemoveSilent());
        Assert.Equal(["b/cpu0"], _liveness.Devices.Select(device => device.Id));
    }

    [Fact]
    public void Only_a_new_or_restarted_device_is_news()
    {
        Assert.True(_liveness.Announce("a", [Of("a")]));
        Assert.False(_liveness.Announce("a", [Of("a")]));
        Assert.True(_liveness.Announce("a", [Of("a") with { Incarnation = "next" }]));
    }

    [Fact]
    public void A_silo_that_shuts_down_offers_only_its_leased_devices_until_it_has_restarted()
    {
        var leased = Of("a");
        Device[] devices = [leased, leased with { Id = "a/cpu1" }];
        var pool = DeviceLeases.Grant(new DevicePoolState(), new Lease("t/0", 1, [leased]));
        _liveness.Close("a", devices);
        _liveness.Announce("a", devices);
        Assert.Equal([leased], _liveness.FindUsable(pool));

        Device[] restarted = [.. devices.Select(device => device with { Incarnation = "next" })];
        _liveness.Announce("a", restarted);
        Assert.Equal(restarted, _liveness.FindUsable(pool));
    }

    [Fact]
    public void The_holder_of_a_restored_lease_is_woken_long_before_the_lease_expires()
    {
        var lease = new Lease("t/0", 1, [Of("a")]);
        _liveness.Restore([lease]);
        _time.Advance(TimeSpan.FromSeconds(3));
        Assert.Equal((true, false), (_liveness.IsLate(lease), _liveness.IsOverdue(lease)));
        _liveness.Renew(lease.TrialId);
        Assert.False(_liveness.IsLate(lease));
    }

    [Fact]
    public void A_trial_that_asks_again_keeps_its_place_in_the_queue_and_a_silent_one_loses_it()
    {
        _liveness.Enqueue(new WaitingTrial("t/0", 4));
        _liveness.Enqueue(new WaitingTrial("t/1", 1));
        _liveness.Enqueue(new WaitingTrial("t/2", 1));
        _time.Advance(TimeSpan.FromSeconds(6));
        _liveness.Enqueue(new WaitingTrial("t/2", 2));
        _liveness.Enqueue(new WaitingTrial("t/0", 3));
        _time.Advance(TimeSpan.FromSeconds(6));
        _liveness.RemoveSilent();
        Assert.Equal([new WaitingTrial("t/0", 3), new WaitingTrial("t/2", 2)], _liveness.Waiting);
        Assert.Equal(TimeSpan.FromSeconds(12), _liveness.WaitOf("t/0"));
    }

    [Fact]
    public void Trials_of_a_higher_priority_are_served_first_and_one_that_gets_it_later_too()
    {
        _liveness.Enqueue(new WaitingTrial("low/0", 1));
        _liveness.Enqueue(new WaitingTrial("low/1", 1));
        _liveness.Enqueue(new WaitingTrial("high/0", 1, Priority: 10));
        Assert.Equal(["high/0", "low/0", "low/1"], _liveness.Waiting.Select(waiter => waiter.TrialId));
        var decision = DeviceLeases.Decide(new DevicePoolState(), [Of("a")], _liveness.Waiting, "low/0", 1, 1);
        Assert.Mentions(decision.Reason, "high/0", "priority");
        _liveness.Enqueue(new WaitingTrial("low/1", 1, Priority: 20));
        Assert.NotNull(DeviceLeases.Decide(new DevicePoolState(), [Of("a")], _liveness.Waiting, "low/1", 1, 1).Lease);
    }

    /// <summary>Without this rule, a trial that lost its only device for a few seconds would wait behind all trials of a large sweep.</summary>
    [Fact]
    public void An_interrupted_trial_is_served_before_those_of_its_priority_that_have_not_begun()
    {
        _liveness.Enqueue(new WaitingTrial("new/0", 1));
        _liveness.Enqueue(new WaitingTrial("high/0", 1, Priority: 10));
        _liveness.Enqueue(new WaitingTrial("old/0", 1) { WasInterrupted = true });
        _liveness.Enqueue(new WaitingTrial("old/1", 1) { WasInterrupted = true });
        Assert.Equal(["high/0", "old/0", "old/1", "new/0"], _liveness.Waiting.Select(waiter => waiter.TrialId));
        _liveness.Dequeue("high/0");
        Assert.Mentions(Decide("new/0").Reason, "old/0", "interrupted");
        Assert.Mentions(Decide("old/1").Reason, "old/0", "earlier");
        Assert.NotNull(Decide("old/0").Lease);

        LeaseDecision Decide(string trial) =>
            DeviceLeases.Decide(new DevicePoolState(), [Of("a")], _liveness.Waiting, trial, 1, 1);
    }

    [Fact]
    public void A_lease_is_overdue_unless_it_is_renewed_and_a_pool_that_moved_gives_it_a_full_period()
    {
        var first = new Lease("t/0", 1, [Of("a")]);
        var second = new Lease("t/1", 2, [Of("b")]);
        _liveness.Restore([first, second]);
        Assert.Equal(["a/cpu0", "b/cpu0"], _liveness.Devices.Select(device => device.Id));
        _time.Advance(TimeSpan.FromSeconds(10));
        Assert.False(_liveness.IsOverdue(first));
        _liveness.Renew("t/0");

        // A late call removes a trial from the queue, but doesn't take away its lease.
        _liveness.Dequeue("t/0");
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.False(_liveness.IsOverdue(first));
        Assert.True(_liveness.IsOverdue(second));
    }

    private static Device Of(string silo) => new($"{silo}/cpu0", silo, "avx2", new Uri("http://127.0.0.1:1"), "1");
}
