using DivCo.Cluster.Devices;
using DivCo.Cluster.Tests.Devices;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using TrialSpec = DivCo.Api.V1.TrialSpec;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>A trial's side of a range of workers: how many it asks for, and how it follows the scheduler.</summary>
public sealed class TrialGrowthTests
{
    private static readonly Device[] _devices = TestPool.CreateServer("a", 8);

    private readonly TrialSpec _trial = new()
    {
        Task = "class_conditional",
        Steps = 100,
        Shards = new() { Data = 8 },
    };
    private TrialState _state;
    private PoolAnswer _answer = new(Lease: null);

    public TrialGrowthTests() =>
        _state = new()
        {
            Phase = TrialPhase.Running,
            Order = new(1, "", _trial, WorkerCount.OpenIfAbsent(new()), Stop: false, []),
        };

    [Theory]
    [InlineData(0, 1)]
    [InlineData(5, 4)]
    [InlineData(99, 8)]
    public void A_trial_asks_for_the_workers_that_fit_in_the_main_memory(int room, int most)
    {
        Assert.Equal(1, _state.Size.Max);
        Start(workers: 1);
        Decide(room: room);
        Assert.Equal(most, _state.Size.Max);
    }

    [Fact]
    public void An_inexact_trial_only_grows_within_a_range_that_the_user_has_set()
    {
        _trial.Exact = false;
        Start(workers: 1);
        Decide();
        Assert.Equal(1, _state.Size.Max);
        Assert.Mentions(_state.Growth.Reason, "exact", "resources.workers");
        _state.Order!.Resources.Workers = WorkerCount.Between(1, 4);
        Assert.Equal(4, _state.Size.Max);
    }

    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void A_loop_starts_with_a_GPU_for_each_shard_and_keeps_them(bool isLocal, bool isExact)
    {
        UseLoop(isLocal);
        _trial.Exact = isExact;
        Assert.True(_state.CreateRequest("t/0") is { WantsGpuForEachShard: true, Max: 1 });
        StartOnGpus();
        Assert.Equal(8, _state.Size.Max);
        Decide(room: 0);
        Assert.True(_state.CreateRequest("t/0") is { WantsGpuForEachShard: true, Max: 8 });
        Assert.Equal(8, _state.Quorum.Members.Count);
    }

    [Fact]
    public void Only_a_loop_without_a_number_of_workers_wants_a_GPU_for_each_shard()
    {
        Assert.False(_state.CreateRequest("t/0").WantsGpuForEachShard);
        UseLoop(isLocal: false);
        _state.Order!.Resources.Workers = WorkerCount.Between(1, 8);
        Assert.False(_state.CreateRequest("t/0").WantsGpuForEachShard);
    }

    [Fact]
    public void A_loop_that_keeps_failing_gives_up_its_further_GPUs()
    {
        UseLoop(isLocal: false);
        StartOnGpus();
        _state = _state with { Quorum = _state.Quorum with { Failures = TrialLifecycle.MaxFailures - 1 } };
        Decide();
        Assert.True(_state.CreateRequest("t/0") is { WantsGpuForEachShard: false, Max: 1 });
    }

    [Fact]
    public void A_trial_that_keeps_failing_returns_to_its_minimum_for_good()
    {
        Start(workers: 4);
        _state = _state with { Quorum = _state.Quorum with { Failures = TrialLifecycle.MaxFailures - 1 } };
        Decide();
        Assert.True(_state is { Size.Max: 1, Growth.IsOver: true });
    }

    [Fact]
    public void The_next_quorum_forms_without_the_surplus_and_then_returns_it()
    {
        Start(workers: 3);
        _answer = _answer with { Surplus = ["a/cpu0"], SurplusTaker = "u/0" };
        Assert.Equal(QuorumCause.Leave, Decide().Cause);
        Assert.Empty(Decide(QuorumMemberPhase.Halted).Dismiss);
        Assert.Equal(_devices[1..3], _state.Quorum.Members);
        Decide(QuorumMemberPhase.Ready);
        Assert.Equal([_devices[0]], Decide().Dismiss);
        Assert.Mentions(_state.Growth.Reason, "2 devices", "u/0");
        Assert.Null(_state.Incidents);
    }

    [Fact]
    public void A_trial_that_reaches_the_end_of_its_run_during_a_pause_is_not_queued_again()
    {
        Start(workers: 1);
        _state = _state with { Order = _state.Order! with { PauseStep = 50 } };
        _answer = _answer with { PauseReason = "u/0 has its turn" };
        Assert.Contains(Decide(step: 49).Commands, command => command is RequestStop);
        Decide(QuorumMemberPhase.Stopped, step: 50);
        Assert.Equal(TrialPhase.Stopped, _state.Phase);
    }

    [Fact]
    public void Workers_that_are_too_few_for_a_quorum_save_by_themselves_when_they_must_pause()
    {
        Start(workers: 1);
        _state.Order!.Resources.Workers = WorkerCount.Exactly(2);
        _state = _state with { Quorum = _state.Quorum with { Phase = QuorumPhase.Halting } };
        _answer = _answer with { PauseReason = "u/0 can use them" };
        Assert.True(Decide(QuorumMemberPhase.Halted) is { WorkersSave: true, KeepsPlace: true, Dismiss: [_] });
    }

    private void UseLoop(bool isLocal)
    {
        _trial.Task = "";
        _trial.Module = "step.py:main";
        _state = _state with { Order = _state.Order! with { Resources = isLocal ? _state.Order.Resources : new() } };
    }

    private void StartOnGpus()
    {
        Start([.. _devices.Select(device => device with { SiloCores = 0 })]);
        _state = _state with { Growth = new() };
    }

    private void Start(int workers) => Start(_devices[..workers]);

    private void Start(Device[] members)
    {
        var workers = members.Length;
        _answer = new(new Lease("t/0", 1, members));
        _state = _state with
        {
            Lease = _answer.Lease,
            Growth = new() { Most = workers > 1 ? workers : null },
            Quorum = new()
            {
                Epoch = 1,
                Phase = QuorumPhase.Running,
                Members = members,
                Source = QuorumSource.Beginning,
            },
        };
    }

    /// <summary>Lets the trial decide until it has noted all news, and returns the decision that follows.</summary>
    private TrialDecision Decide(QuorumMemberPhase phase = QuorumMemberPhase.Running, int step = 10, int room = 99)
    {
        var before = _state;
        var updates = step * TaskKinds.UpdatesPerStep(_trial);
        var report = new QuorumReport("a", before.Quorum.Epoch, phase, new(1, updates, "hash"), false, null, "")
        {
            Updates = updates,
            Room = room,
        };
        var reports = _devices.ToDictionary(device => device.Id, _ => new ReceivedReport(report, default));
        var quorum = new QuorumView(
            before.Lease!.Devices,
            new HashSet<string>(),
            reports,
            QuorumSource.Beginning,
            false,
            default
        );
        var decision = TrialLifecycle.Next(before, TrialView.Create(_answer, quorum, default), QuorumTimeouts.Default);
        _state = decision.State;
        var hasNoted = _state.Growth != before.Growth || _state.PauseReason != before.PauseReason;
        return hasNoted && !decision.LeavesPool ? Decide(phase, step, room) : decision;
    }
}
