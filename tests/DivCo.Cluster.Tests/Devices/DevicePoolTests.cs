using System.Text.Json;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Devices;

public sealed class DevicePoolTests
{
    private static readonly DeviceRequest _first = new("t/0", 2);
    private static readonly DeviceRequest _second = new("t/1", 2);

    private readonly FakeTimeProvider _time = new();
    private Device[] _devices = TestPool.CreateServer("a", 2);
    private DevicePool _pool;

    public DevicePoolTests() => _pool = new(new(), _time);

    [Fact]
    public void A_trial_learns_of_its_lease_after_the_write_and_a_quiet_turn_writes_nothing()
    {
        _pool.Request(_first, 0);
        var turn = _pool.Plan(_devices);
        Assert.True(turn.MustBeStored);
        Assert.Null(_pool.Request(_first, 0).Lease);
        Assert.Equal(["t/0"], _pool.Publish(turn));
        Assert.NotNull(_pool.Request(_first, 0).Lease);
        Assert.False(_pool.HasNews);
        Assert.False(_pool.Plan(_devices).MustBeStored);
    }

    [Fact]
    public void The_token_of_an_earlier_lease_neither_renews_nor_releases()
    {
        var old = Ask(_first).Lease!.Token;
        _pool.Release("t/0", old, keepsPlace: true);
        var lease = Ask(_first).Lease!;
        _pool.Release("t/0", old, keepsPlace: false);
        _pool.Shrink("t/0", old, ["a/cpu0"]);
        Assert.Null(_pool.Request(_first, old).Lease);
        Assert.Equal(lease, Ask(_first, lease.Token).Lease);
    }

    [Fact]
    public void A_changed_request_never_gets_the_old_answer()
    {
        Assert.Equal(WaitCause.UnfitServers, Ask(_first with { Needs = new() { UnfitProcesses = ["a"] } }).Wait!.Cause);
        Assert.Equal(WaitCause.Undecided, _pool.Request(_first, 0).Wait!.Cause);
    }

    [Fact]
    public void A_restarted_device_shows_as_another_process_and_a_silent_one_as_lost()
    {
        var token = Ask(_first).Lease!.Token;
        _devices = [_devices[0] with { Incarnation = "next" }];
        var answer = Ask(_first, token);
        Assert.Equal(("next", "a/cpu1"), (answer.Lease!.Devices[0].Incarnation, answer.Lost.Single()));
    }

    [Fact]
    public void The_order_survives_the_loss_of_the_pool()
    {
        var first = _first with { ArrivedAt = Ask(_first).ArrivedAt };
        var second = _second with { ArrivedAt = Ask(_second).ArrivedAt };
        _pool = new(new(), _time);
        _pool.Request(second, 0);
        Assert.NotNull(Ask(first).Lease);
    }

    [Fact]
    public void A_stored_lease_gets_a_full_period_and_only_its_sweep_is_woken()
    {
        Ask(_first);
        _time.Advance(DevicePool.RenewalTimeout);
        _pool = new(_pool.State, _time);
        Assert.Empty(_pool.Publish(_pool.Plan(_devices)));
        _time.Advance(DevicePool.RenewalTimeout);
        Assert.Equal(["t"], _pool.ListLateSweeps());
        Assert.Empty(_pool.RemoveSilent());
        Assert.Null(Ask(_second).Lease);
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.Equal(["t/0"], _pool.RemoveSilent());
        Assert.NotNull(Ask(_second).Lease);
    }

    [Fact]
    public void A_restarted_pool_keeps_the_place_of_a_trial_that_asks_late()
    {
        var token = Ask(_first).Lease!.Token;
        Ask(_second);
        _pool.Release(_first.TrialId, token, keepsPlace: true);
        _pool = new(_pool.Plan(devices: []).State, _time);
        Assert.Null(Ask(_second).Lease);
        Assert.NotNull(Ask(_first).Lease);
    }

    [Fact]
    public void The_recent_use_survives_a_restart_without_further_writes()
    {
        var other = _second with { Owner = "bob", Priority = -1 };
        Ask(_first);
        Ask(other);
        var stored = JsonSerializer.Serialize(_pool.State, StateJson.Options);
        _time.Advance(TimeSpan.FromHours(4));
        Assert.False(_pool.Plan(_devices).MustBeStored);
        _pool = new(JsonSerializer.Deserialize<DevicePoolState>(stored, StateJson.Options)!, _time);
        _pool.Request(other, token: 0);
        Ask(_first);
        Assert.Equal(1, Assert.Single(_pool.ListQueue(most: 0).Uses).Mean, tolerance: 1e-9);

        // No lease changes when the other user gives up, but the use ends.
        _pool.Release(other.TrialId, token: 0, keepsPlace: false);
        var turn = _pool.Plan(_devices);
        Assert.True(turn.MustBeStored);
        _pool.Publish(turn);
        _time.Advance(TimeSpan.FromHours(8));
        Assert.Equal(0.25, Assert.Single(_pool.Plan(_devices).State.Uses).Mean, tolerance: 1e-9);
    }

    [Fact]
    public void A_clock_that_was_set_back_protects_no_trial()
    {
        var training = _first with { IsTraining = true };
        var token = Ask(training).Lease!.Token;
        var earlier = new FakeTimeProvider(_time.GetUtcNow().AddDays(-1));
        _pool = new(_pool.State, earlier);
        Ask(_second with { Priority = 1 });
        earlier.Advance(TimeSpan.FromSeconds(1));
        Assert.NotNull(Ask(training, token).PauseReason);
    }

    private PoolAnswer Ask(DeviceRequest request, long token = 0)
    {
        _pool.Request(request, token);
        _pool.Publish(_pool.Plan(_devices));
        return _pool.Request(request, token);
    }
}
