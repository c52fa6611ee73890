using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialLifecycleTests
{
    private static readonly Lease _lease = new(
        "plan-x/0",
        1,
        [new("a/cpu0", "a", "cpu", new Uri("http://127.0.0.1:1"), "1")]
    );

    [Fact]
    public void A_new_run_begins_afresh_but_its_epochs_go_on_counting()
    {
        var state = TrialLifecycle.AssignLease(TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 1)), _lease);
        state = state with { Quorum = state.Quorum with { Epoch = 3, Phase = QuorumPhase.Running, Failures = 2 } };
        var next = TrialLifecycle.ApplyOrder(
            state with
            {
                Phase = TrialPhase.Stopped,
                Lease = null,
            },
            Order(run: 2, Specs.Checkpoint(10, 1, epoch: 4))
        );
        Assert.Equal(
            (TrialPhase.Queued, 4u, QuorumPhase.Idle, 0),
            (next.Phase, next.Quorum.Epoch, next.Quorum.Phase, next.Quorum.Failures)
        );
    }

    [Fact]
    public void A_repeated_order_changes_nothing_and_an_older_one_is_ignored()
    {
        var ended = TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 2)) with { Phase = TrialPhase.Succeeded };
        Assert.Same(ended, TrialLifecycle.ApplyOrder(ended, Order(run: 2)));
        Assert.Same(ended, TrialLifecycle.ApplyOrder(ended, Order(run: 1)));
    }

    /// <summary>Otherwise, a trial that waits for more devices than the cluster has would wait forever.</summary>
    [Fact]
    public void A_waiting_trial_takes_a_changed_number_of_workers_at_once()
    {
        var more = Order(run: 1) with { Resources = new Resources { Workers = WorkerCount.Exactly(2) } };
        var waiting = TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 1));
        var next = TrialLifecycle.ApplyOrder(waiting, more);
        Assert.Equal(2, next.Size.Min);
        Assert.Same(next, TrialLifecycle.ApplyOrder(next, more));
    }

    [Fact]
    public void Proposals_stay_until_the_ledger_shows_them()
    {
        var state = Running() with { Proposals = [Specs.Checkpoint(10, 1), Specs.Checkpoint(20, 1)] };
        Assert.Equal(
            [20],
            TrialLifecycle
                .ApplyOrder(state, Order(run: 1, Specs.Checkpoint(10, 1)))
                .Proposals.Select(proposal => proposal.Step)
        );
        Assert.Equal(
            [20],
            TrialLifecycle
                .ApplyOrder(state, Order(run: 2, Specs.Checkpoint(10, 1)))
                .Proposals.Select(proposal => proposal.Step)
        );
    }

    [Fact]
    public void A_trial_that_lost_its_devices_keeps_its_quorum_and_accepts_late_reports()
    {
        var state = Running();
        var queued = TrialLifecycle.Requeue(state, "the lease is over");
        Assert.Equal((TrialPhase.Queued, (Lease?)null), (queued.Phase, queued.Lease));
        Assert.Same(state.Quorum, queued.Quorum);
        Assert.True(TrialLifecycle.AcceptsReports(queued, state.Quorum.Epoch));
        Assert.False(TrialLifecycle.AcceptsReports(queued, state.Quorum.Epoch - 1));
        Assert.Equal(TrialPhase.Running, TrialLifecycle.AssignLease(queued, _lease).Phase);
    }

    [Fact]
    public void A_trial_keeps_its_arrival_until_its_next_run()
    {
        var arrival = DateTimeOffset.UnixEpoch;
        var view = new TrialView(_lease, "", null, arrival.AddHours(1)) { ArrivedAt = arrival };
        var running = TrialLifecycle
            .Next(TrialLifecycle.ApplyOrder(new(), Order(run: 1)), view, QuorumTimeouts.Default)
            .State;
        var queued = TrialLifecycle.Requeue(running, "the lease is over");
        Assert.Equal(arrival, queued.CreateRequest("t/0").ArrivedAt);
        Assert.Null(TrialLifecycle.ApplyOrder(queued, Order(run: 2)).ArrivedAt);
    }

    [Fact]
    public void A_run_keeps_the_trace_of_its_order()
    {
        var traced = TrialLifecycle.ApplyOrder(new TrialState(), Order(run: 1) with { Trace = "00-1-2-01" });
        Assert.Equal("00-1-2-01", TrialLifecycle.AssignLease(traced, _lease).Trace);
    }

    [Theory]
    [InlineData(QuorumMemberPhase.Completed, TrialPhase.Succeeded)]
    [InlineData(QuorumMemberPhase.Stopped, TrialPhase.Stopped)]
    public void A_finished_quorum_ends_the_trial_as_its_members_did(QuorumMemberPhase member, TrialPhase end)
    {
        var state = Running();
        var decision = new QuorumDecision(
            state.Quorum with
            {
                Phase = QuorumPhase.Finished,
            },
            [],
            [],
            "finished 100 steps"
        );
        Assert.Equal(
            (end, "finished 100 steps"),
            (
                TrialLifecycle.ApplyQuorum(state, decision, member).Phase,
                TrialLifecycle.ApplyQuorum(state, decision, member).Reason
            )
        );
    }

    [Fact]
    public void The_third_failure_of_a_worker_fails_the_trial_and_says_why()
    {
        var state = Running();
        for (var failures = 1; failures <= TrialLifecycle.MaxFailures; failures++)
        {
            var next = TrialLifecycle.ApplyQuorum(
                state,
                new QuorumDecision(state.Quorum with { Failures = failures }, [], [], "a/cpu0: out of memory"),
                null
            );
            Assert.Equal(failures < TrialLifecycle.MaxFailures ? TrialPhase.Running : TrialPhase.Failed, next.Phase);
            Assert.Contains("out of memory", next.Reason);
        }
    }

    [Fact]
    public void A_new_checkpoint_forgives_even_the_third_failure_of_a_worker()
    {
        var state = Running() with { Proposals = [new("step-000030-e1", "", "", 30, 1, [], "", "", default)] };
        var third = state.Quorum with { Phase = QuorumPhase.Halting, Source = QuorumSource.Beginning, Failures = 3 };
        var decision = new QuorumDecision(third, [], [], "");

        Assert.Equal(TrialPhase.Running, TrialLifecycle.ApplyQuorum(state, decision, null).Phase);
        Assert.Equal(TrialPhase.Failed, TrialLifecycle.ApplyQuorum(Running(), decision, null).Phase);
    }

    [Fact]
    public void What_no_device_can_train_fails_at_once()
    {
        var state = Running();
        var refused = new QuorumDecision(
            state.Quorum with
            {
                Failures = 0,
            },
            [],
            [],
            "a/cpu0: trial.batch_size: 256 is more than the 199 images"
        )
        {
            Cause = QuorumCause.Refused,
        };
        var next = TrialLifecycle.ApplyQuorum(state, refused, null);
        Assert.Equal((TrialPhase.Failed, refused.Reason), (next.Phase, next.Reason));
    }

    [Theory]
    [InlineData(nameof(QuorumExit.Refused), false)]
    [InlineData(nameof(QuorumExit.Diverged), true)]
    [InlineData(nameof(QuorumExit.LacksGoal), false)]
    public void Only_the_exit_of_its_worker_decides_why_a_trial_has_failed(string exit, bool hasDiverged)
    {
        var worker = new QuorumParticipant("a/cpu0", "1") { Promised = 1, Phase = QuorumMemberPhase.Running };
        worker = worker.AfterExit(Enum.Parse<QuorumExit>(exit), held: null, "why");
        var reports = new Dictionary<string, ReceivedReport> { ["a/cpu0"] = new(worker.Report, default) };
        var quorum = new QuorumView(
            _lease.Devices,
            new HashSet<string>(),
            reports,
            QuorumSource.Beginning,
            false,
            default
        );
        var state = Running();
        state = state with
        {
            Quorum = state.Quorum with { Members = _lease.Devices },
            Crashes = new() { Watched = _lease.Devices },
        };

        var next = TrialLifecycle.Next(state, new TrialView(_lease, "", quorum, default), QuorumTimeouts.Default).State;

        Assert.Equal((TrialPhase.Failed, hasDiverged), (next.Phase, next.HasDiverged));
        Assert.Equal(exit == nameof(QuorumExit.LacksGoal), next.LacksGoal);
        Assert.False(TrialLifecycle.ApplyOrder(next, Order(run: 2)).HasDiverged);
    }

    [Fact]
    public void A_stop_ends_a_trial_that_cannot_write_without_waiting_for_a_checkpoint()
    {
        var state = Running();
        var paused = new QuorumDecision(state.Quorum, [], [], "paused")
        {
            Blocker = new Blocker("cannot write /results: No space left on device"),
        };
        Assert.Same(state, TrialLifecycle.ApplyQuorum(state, paused, null));
        var stopped = TrialLifecycle.ApplyQuorum(
            state with
            {
                Order = state.Order! with { Stop = true },
            },
            paused,
            null
        );
        Assert.Equal(TrialPhase.Stopped, stopped.Phase);
        Assert.Mentions(stopped.Reason, "/results", "No space left on device");
    }

    [Fact]
    public void One_sentence_says_what_a_trial_is_waiting_for()
    {
        var state = Running() with { Reason = "trains on a/cpu0" };
        var full = new Blocker("cannot write /results: No space left on device");
        Assert.Equal(new TrialStatus("trains on a/cpu0", ""), TrialStatus.Create(state, null, null, ""));
        Assert.Equal(
            new TrialStatus("waits for 2 devices", "waits for 2 devices"),
            TrialStatus.Create(state, new TrialDecision(state, "waits for 2 devices") { IsWaiting = true }, null, "")
        );
        foreach (
            var note in (TrialStatus[])
                [
                    TrialStatus.Create(state, new TrialDecision(state, "") { Blocker = full }, null, ""),
                    TrialStatus.Create(state, null, full, ""),
                ]
        )
        {
            Assert.Mentions(note.Waiting, "/results", "No space left on device", "continues");
            Assert.Equal(note.Waiting, note.Reason);
            Assert.True(note.HasProblem);
        }

        // A queued trial either waits for its turn, or the pool has a problem. The text
        // of the reason is similar in both cases, so only HasProblem tells them apart.
        var queued = state with { Phase = TrialPhase.Queued };
        foreach (var hasProblem in (bool[])[true, false])
        {
            var view = new TrialView(null, "waiting for ...", null, DateTimeOffset.UnixEpoch)
            {
                Wait = hasProblem ? WaitCause.Problem : WaitCause.Turn,
            };
            var decision = TrialLifecycle.Next(queued, view, QuorumTimeouts.Default);
            Assert.Equal(
                new TrialStatus("waiting for ...", "waiting for ...") { HasProblem = hasProblem },
                TrialStatus.Create(queued, decision, null, "")
            );
        }

        Assert.Equal(
            new TrialStatus(
                "trains on a/cpu0; can't save its decisions, because it can't use Redis; step-000010-e1 is not used: torn",
                ""
            )
            {
                Warning = "can't save its decisions, because it can't use Redis; step-000010-e1 is not used: torn",
            },
            TrialStatus.Create(state, null, new Blocker("", IsRedis: true), "; step-000010-e1 is not used: torn")
        );
        Assert.Equal(
            new TrialStatus("done", ""),
            TrialStatus.Create(state with { Phase = TrialPhase.Succeeded, Reason = "done" }, null, full, "")
        );
    }

    [Theory]
    [InlineData(QuorumPhase.Halting, true)]
    [InlineData(QuorumPhase.Syncing, true)]
    [InlineData(QuorumPhase.Finished, false)]
    public void Workers_save_their_state_if_a_trial_stops_without_a_quorum(QuorumPhase phase, bool save)
    {
        var stopped = Running() with
        {
            Phase = TrialPhase.Stopped,
            Quorum = new() { Phase = phase },
        };
        var decision = TrialLifecycle.Next(
            stopped,
            new TrialView(stopped.Lease, "", null, default),
            QuorumTimeouts.Default
        );
        Assert.Equal((1, save), (decision.Dismiss.Count, decision.WorkersSave));
    }

    [Fact]
    public void Nothing_is_written_where_nothing_is_decided()
    {
        var state = Running();
        Assert.Same(
            state,
            TrialLifecycle.ApplyQuorum(state, new QuorumDecision(state.Quorum, [], [], "trains on"), null)
        );
    }

    [Fact]
    public void A_trial_shows_the_reading_of_a_worker_and_stops_without_waiting_for_it()
    {
        var state = Running();
        state = state with { Quorum = state.Quorum with { Members = _lease.Devices, Source = QuorumSource.Beginning } };
        var report = new QuorumReport("1", 1, QuorumMemberPhase.Syncing, null, false, null, "") { Reading = "3 of 7" };
        var reports = new Dictionary<string, ReceivedReport> { ["a/cpu0"] = new(report, default) };
        var quorum = new QuorumView(
            _lease.Devices,
            new HashSet<string>(),
            reports,
            QuorumSource.Beginning,
            false,
            default
        );
        var view = new TrialView(_lease, "", quorum, default);

        var decision = TrialLifecycle.Next(state, view, QuorumTimeouts.Default);
        Assert.Equal(new TrialStatus("3 of 7", "3 of 7"), TrialStatus.Create(decision.State, decision, null, ""));
        Assert.Equal(TrialPhase.Running, decision.State.Phase);

        var stopping = state with { Order = state.Order! with { Stop = true } };
        Assert.Equal(TrialPhase.Stopped, TrialLifecycle.Next(stopping, view, QuorumTimeouts.Default).State.Phase);
    }

    [Fact]
    public void Workers_get_the_deadline_of_a_stop_for_a_pause_too()
    {
        var state = Running();
        Assert.False(state.MustHalt);
        Assert.True((state with { Order = state.Order! with { Stop = true } }).MustHalt);
        Dictionary<string, ReceivedReport> reports = [];
        var quorum = new QuorumView(
            _lease.Devices,
            new HashSet<string>(),
            reports,
            QuorumSource.Beginning,
            false,
            default
        );
        var view = new TrialView(_lease, "", quorum, default) { PauseReason = "urgent/0 has a higher priority" };
        Assert.True(TrialLifecycle.Next(state, view, QuorumTimeouts.Default).State.MustHalt);
    }

    [Theory]
    [InlineData(QuorumPhase.Idle, QuorumMemberPhase.Idle, 0)]
    [InlineData(QuorumPhase.Running, QuorumMemberPhase.Running, 0)]
    [InlineData(QuorumPhase.Running, QuorumMemberPhase.PeerLost, 1)]
    [InlineData(QuorumPhase.Running, QuorumMemberPhase.Failed, 1)]
    public void Only_a_problem_of_a_worker_is_an_incident(QuorumPhase phase, QuorumMemberPhase member, int incidents)
    {
        var state = Running();
        state = state with
        {
            Quorum = state.Quorum with { Phase = phase, Members = _lease.Devices, Source = QuorumSource.Beginning },
        };
        var report = new QuorumReport("1", 1, member, null, false, null, "");
        var reports = new Dictionary<string, ReceivedReport> { ["a/cpu0"] = new(report, default) };
        var quorum = new QuorumView(
            _lease.Devices,
            new HashSet<string>(),
            reports,
            QuorumSource.Beginning,
            false,
            default
        );
        var decision = TrialLifecycle.Next(state, new TrialView(_lease, "", quorum, default), QuorumTimeouts.Default);
        Assert.Equal(incidents, decision.State.Incidents?.Count ?? 0);
    }

    private static TrialState Running() =>
        TrialLifecycle.AssignLease(
            new TrialState
            {
                Order = Order(run: 1),
                Quorum = new QuorumState { Epoch = 1, Phase = QuorumPhase.Running },
            },
            _lease
        );

    private static TrialOrder Order(int run, params CheckpointEntry[] checkpoints) =>
        new(run, "hash", new TrialSpec(), new Resources { Workers = WorkerCount.Exactly(1) }, false, checkpoints);
}
