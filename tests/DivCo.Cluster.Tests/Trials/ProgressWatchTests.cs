using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Tests in which a trial on two servers makes its real decisions, once a second, and the tests play its workers.</summary>
public sealed class ProgressWatchTests
{
    private static readonly Lease _lease = new(
        "wide/0",
        1,
        [
            new("a/cpu0", "a", "cpu", new Uri("https://10.0.0.2:7411"), "1"),
            new("b/cpu0", "b", "cpu", new Uri("https://10.0.0.3:7411"), "1"),
        ]
    );

    private TrialState _state = TrialLifecycle.AssignLease(
        new()
        {
            Order = new(
                1,
                "hash",
                new TrialSpec { Steps = 1000 },
                new() { Workers = WorkerCount.Exactly(2) },
                false,
                []
            ),
        },
        _lease
    );

    private ProgressWatch _watch = new(TimeSpan.FromMinutes(5));
    private TrialView _view = new(_lease, "", null, default);
    private TrialDecision _shown = null!;
    private bool _canSave = true;

    private TrialStatus Status => TrialStatus.Create(_state, _shown, null, "");

    private bool IsStalled => _shown.Blocker?.StalledFor is not null;

    [Fact]
    public void Workers_that_cannot_reach_each_other_are_named_at_once_and_stall_until_the_next_update()
    {
        TrainAndLosePeer(seconds: 60, updates: 0);
        Form();
        Assert.False(IsStalled);
        Assert.Mentions(Status.Reason, "10.0.0.2:7411", "10.0.0.3:7411");

        Play(QuorumMemberPhase.Running, seconds: 90);
        Assert.True(IsStalled);
        Assert.Mentions(Status.Waiting, "150 s", "10.0.0.2:7411", "10.0.0.3:7411");

        Play(QuorumMemberPhase.Running, updates: 1);
        Assert.Equal(new TrialStatus(_state.Reason, ""), Status);
    }

    [Fact]
    public void A_slow_step_is_left_to_the_workers_even_after_a_fault()
    {
        TrainAndLosePeer(seconds: 3600, updates: 50);
        Form();
        Play(QuorumMemberPhase.Running, seconds: 3600);
        Assert.Equal(new TrialStatus(_state.Reason, ""), Status);
    }

    [Fact]
    public void Repeated_steps_only_count_as_a_stall_if_they_are_lost_again()
    {
        TrainAndLosePeer(seconds: 600, updates: 50);
        TrainAndLosePeer(seconds: 1, updates: 0);
        Form();
        Play(QuorumMemberPhase.Running, seconds: 500, updates: 40);
        Assert.False(IsStalled);

        Play(QuorumMemberPhase.PeerLost, updates: 40);
        Assert.True(IsStalled);
    }

    [Theory]
    [InlineData(null, true)]
    [InlineData(WaitCause.Problem, true)]
    [InlineData(WaitCause.Turn, false)]
    public void Too_few_workers_are_a_stall_unless_other_trials_have_the_devices(WaitCause? wait, bool isStalled)
    {
        _view = _view with { Wait = wait };
        Play(QuorumMemberPhase.Idle);
        Play(QuorumMemberPhase.Halted, seconds: 160, answering: 1);
        Assert.Equal(isStalled, IsStalled);
        Assert.Mentions(Status.Waiting, "b/cpu0", "did not answer");
    }

    [Fact]
    public void A_trial_that_cannot_save_its_next_quorum_stalls()
    {
        Form();
        Play(QuorumMemberPhase.Running, updates: 5);
        _canSave = false;
        Play(QuorumMemberPhase.PeerLost, seconds: 160, updates: 5);
        Assert.True(IsStalled);
    }

    [Fact]
    public void A_first_quorum_that_never_forms_stalls_later()
    {
        _canSave = false;
        Play(QuorumMemberPhase.Idle, seconds: 299);
        Assert.False(IsStalled);
        Play(QuorumMemberPhase.Idle);
        Assert.True(IsStalled);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Without_the_pool_a_trial_stalls_unless_its_workers_report_steps(bool hasReported)
    {
        Form();
        for (var turn = 0; turn < 10; turn++)
        {
            _watch = _watch.MissPool(hasReported, TimeSpan.FromSeconds(15));
        }

        _shown = _watch.Explain(new(_state, ""));
        Assert.Equal(!hasReported, IsStalled);
        Assert.Equal(!hasReported, Status.Reason.Contains("device pool", StringComparison.Ordinal));

        Play(QuorumMemberPhase.Running);
        Assert.False(IsStalled);
    }

    [Fact]
    public void Reading_that_gets_no_further_is_a_stall()
    {
        Play(QuorumMemberPhase.Halted, seconds: 2);
        Play(QuorumMemberPhase.Syncing, seconds: 310, reading: "3 of 7");
        Assert.True(IsStalled);
        Play(QuorumMemberPhase.Syncing, seconds: 2, reading: "4 of 7");
        Assert.False(IsStalled);
    }

    [Fact]
    public void Reading_images_and_a_full_disk_are_no_stall()
    {
        TrainAndLosePeer(seconds: 1, updates: 0);
        Play(QuorumMemberPhase.Halted);
        Play(QuorumMemberPhase.Syncing, seconds: 200, reading: "3 of 7");
        Assert.False(IsStalled);

        Play(QuorumMemberPhase.Ready);
        Play(QuorumMemberPhase.Running, seconds: 200, blocker: new("cannot write"));
        Play(QuorumMemberPhase.Running);
        Assert.False(IsStalled);
    }

    [Fact]
    public void A_trial_whose_workers_cannot_reach_each_other_can_be_stopped()
    {
        Form();
        _state = _state with { Order = _state.Order! with { Stop = true } };
        Play(QuorumMemberPhase.PeerLost);
        Assert.Equal(TrialPhase.Stopped, _state.Phase);
        Assert.True(TrialLifecycle.Next(_state, _view, QuorumTimeouts.Default).WorkersSave);
    }

    [Fact]
    public void A_trial_whose_workers_cannot_reach_each_other_leaves_a_cordoned_server()
    {
        Form();
        _view = _view with { PauseReason = "b is cordoned" };
        Play(QuorumMemberPhase.PeerLost, seconds: 2);
        Assert.Equal((TrialPhase.Queued, true), (_state.Phase, _shown.WorkersSave));
    }

    /// <summary>Forms a quorum from the untrained state.</summary>
    private void Form()
    {
        while (_state.Quorum.Phase != QuorumPhase.Running)
        {
            Assert.Equal(TrialPhase.Running, _state.Phase);
            Play(_state.Quorum.Phase == QuorumPhase.Syncing ? QuorumMemberPhase.Ready : QuorumMemberPhase.Halted);
        }
    }

    private void TrainAndLosePeer(int seconds, int updates)
    {
        Form();
        Play(QuorumMemberPhase.Running, seconds, updates);
        Play(QuorumMemberPhase.PeerLost, updates: updates);
    }

    private void Play(
        QuorumMemberPhase phase,
        int seconds = 1,
        int updates = 0,
        int answering = 2,
        string? reading = null,
        Blocker? blocker = null
    )
    {
        var tick = TimeSpan.FromSeconds(1);
        for (var second = 0; second < seconds; second++)
        {
            var now = _view.Now + tick;
            var commit = phase == QuorumMemberPhase.Halted ? null : QuorumCommit.Beginning;
            var report = new QuorumReport("1", _state.Quorum.Epoch, phase, commit, false, null, "it has timed out")
            {
                Updates = updates,
                Reading = reading,
                Blocker = blocker,
            };
            var lostPeer = phase == QuorumMemberPhase.PeerLost ? "b/cpu0" : null;
            Dictionary<string, ReceivedReport> reports = new()
            {
                ["a/cpu0"] = new(report with { LostPeer = lostPeer }, now),
            };
            if (answering == 2)
            {
                reports["b/cpu0"] = new(report, now);
            }

            var quorum = new QuorumView(
                _lease.Devices,
                new HashSet<string>(),
                reports,
                QuorumSource.Beginning,
                _state.Order!.Stop,
                now
            );
            _view = _view with { Now = now, Quorum = quorum };
            var decision = TrialLifecycle.Next(_state, _view, QuorumTimeouts.Default);
            _watch = _watch.Next(_state, _view, decision, tick);
            _shown = _watch.Explain(decision);
            _state = _canSave ? decision.Done ?? decision.State : _state;
        }
    }
}
