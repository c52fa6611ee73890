using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Device = DivCo.Cluster.Devices.Device;

namespace DivCo.Cluster.Tests.Trials;

public sealed class CrashLimitTests
{
    private DateTimeOffset _now = DateTimeOffset.UnixEpoch;
    private TrialState _state = TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 1));

    [Fact]
    public void The_third_crash_without_progress_ends_the_trial_until_a_user_resumes_it()
    {
        _state = _state with { Proposals = [Specs.Checkpoint(10, 1)] };
        for (var life = 0; life < 3; life++)
        {
            Run([On("a", life)]);
            Assert.Equal((TrialPhase.Running, life == 2), (_state.Phase, _state.Lease!.IsExclusive));
        }

        Run([On("a", 3)]);
        Assert.Equal((TrialPhase.Failed, null), (_state.Phase, _state.Lease));
        var resumed = TrialLifecycle.ApplyOrder(_state, Order(run: 2));
        Assert.Equal((TrialPhase.Queued, 0, 10), (resumed.Phase, resumed.Crashes.Count, resumed.Proposals[0].Step));
    }

    [Fact]
    public void A_trial_fails_with_the_cause_of_its_last_crash()
    {
        Run([On("a", 0)]);
        for (var life = 1; life <= 3; life++)
        {
            Run([On("a", life)]);
        }

        Assert.Equal(TrialPhase.Failed, _state.Phase);
        Assert.Mentions(_state.Reason, "divco resume");
    }

    [Fact]
    public void A_trial_that_takes_down_one_server_after_another_fails_too()
    {
        foreach (var server in (string[])["a", "b", "c"])
        {
            Run([On(server, 0)]);
            Assert.Equal(TrialPhase.Running, _state.Phase);
            Run([On(server, 0)], lost: server);
        }

        Assert.Equal(TrialPhase.Failed, _state.Phase);
    }

    [Fact]
    public void A_crash_counts_even_if_the_lease_expired_before_the_trial_noticed()
    {
        Run([On("a", 0)]);
        _state = TrialLifecycle.Requeue(_state, "the lease is over");
        Run([On("a", 1)]);
        Assert.Equal(1, _state.Crashes.Count);
    }

    [Fact]
    public void A_new_checkpoint_starts_the_count_again()
    {
        for (var life = 0; life < 10; life++)
        {
            Run([On("a", life)]);
            Assert.Equal(TrialPhase.Running, _state.Phase);
            if (life % 2 == 0)
            {
                _state = _state with { Proposals = [Specs.Checkpoint(life + 1, 1)] };
            }
        }
    }

    [Fact]
    public void Orderly_stops_do_not_count()
    {
        for (var life = 0; life < 5; life++)
        {
            Run([On("a", life)]);
            Run([On("a", life)], leaving: true);
        }

        Assert.Equal((TrialPhase.Running, 0), (_state.Phase, _state.Crashes.Count));
    }

    [Fact]
    public void Servers_that_die_together_count_once()
    {
        Device[] all = [On("a", 0), On("b", 0), On("c", 0)];
        Run(all);
        var lastAnswer = _now;
        for (var noticed = 0; noticed < all.Length; noticed++)
        {
            Run(all[noticed..], lost: all[noticed].Silo, answeredAt: lastAnswer);
        }

        Assert.Equal(1, _state.Crashes.Count);
    }

    [Fact]
    public void A_trial_that_makes_room_saves_a_checkpoint_and_is_queued_again()
    {
        var device = On("a", 0);
        var lease = new Lease("t/0", 1, [device]);
        Apply(new TrialView(lease, "", null, _now) { Alone = QuorumSource.Beginning });
        Apply(View(lease, QuorumMemberPhase.Running) with { PauseReason = "t/1 has a higher priority" });
        Assert.Contains(Apply(View(lease, QuorumMemberPhase.Running)).Commands, command => command is RequestStop);

        var last = Apply(View(lease, QuorumMemberPhase.Stopped));
        Assert.Equal((true, device), (last.LeavesPool, last.Dismiss.Single()));
        Assert.Equal((TrialPhase.Queued, null), (_state.Phase, _state.PauseReason));
        Assert.True(last.KeepsPlace);
        Assert.Empty(_state.Crashes.Watched);
    }

    /// <summary>Lets the trial decide a few times, while the pool offers it these devices.</summary>
    private void Run(Device[] devices, string? lost = null, bool leaving = false, DateTimeOffset? answeredAt = null)
    {
        for (var round = 0; round < 6; round++)
        {
            _now += TimeSpan.FromMilliseconds(10);
            var lease = new Lease("t/0", 1, devices) { IsExclusive = _state.Crashes.IsLastTry };
            var view = View(lease, QuorumMemberPhase.Running, lost, leaving, answeredAt);
            Apply(_state.Lease == lease ? view : view with { Quorum = null });
        }
    }

    private TrialView View(
        Lease lease,
        QuorumMemberPhase phase,
        string? lost = null,
        bool leaving = false,
        DateTimeOffset? answeredAt = null
    )
    {
        var reports = lease.Devices.ToDictionary(
            device => device.Id,
            device => new ReceivedReport(
                new QuorumReport(device.Incarnation, _state.Quorum.Epoch, phase, null, leaving, null, ""),
                answeredAt ?? _now
            )
        );
        var gone = lease.Devices.Where(device => device.Silo == lost).Select(device => device.Id).ToHashSet();
        return new TrialView(
            lease,
            "",
            new QuorumView(lease.Devices, gone, reports, QuorumSource.Beginning, false, _now),
            _now
        );
    }

    private TrialDecision Apply(TrialView view)
    {
        var decision = TrialLifecycle.Next(_state, view, QuorumTimeouts.Default);
        _state = decision.Done ?? decision.State;
        return decision;
    }

    private static Device On(string server, int life, int cpu = 0) =>
        new($"{server}/cpu{cpu}", server, "cpu", new Uri("http://127.0.0.1:1"), $"{life}");

    private static TrialOrder Order(int run) =>
        new(run, "hash", new TrialSpec(), new Resources { Workers = WorkerCount.Exactly(1) }, false, []);
}
