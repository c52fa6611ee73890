using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;
using DivCo.Training.Loop;
using TrialSpec = DivCo.Protocol.V1.TrialSpec;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>A trial of 10,000 steps with 8 shards, whose workers need 20 s to start.</summary>
public sealed class TrialGrowthTests
{
    private static readonly Device[] _devices =
    [
        .. Enumerable.Range(0, 8).Select(i => new Device($"a/cpu{i}", "a", "same", new("http://127.0.0.1:1"), "1")),
    ];

    private readonly TrialSpec _trial = new()
    {
        Task = "paired",
        Model = new(),
        Steps = 10_000,
        BatchSize = 32,
        Shards = new() { Data = 8 },
    };

    private TrialState _state;
    private QuorumReport _report = new("1", 1, QuorumMemberPhase.Running, null, false, null, "");
    private DeviceOffer _offer = new(16);
    private DateTimeOffset _now = DateTimeOffset.UnixEpoch;

    public TrialGrowthTests() =>
        _state = new()
        {
            Order = new(1, "", _trial, new() { Workers = 1, Grow = true }, Stop: false, []),
            Phase = TrialPhase.Running,
            Quorum = new()
            {
                Epoch = 1,
                Phase = QuorumPhase.Running,
                Source = QuorumSource.Beginning,
                Since = _now,
            },
        };

    private string? Reason => _state.Growth.Describe();

    [Fact]
    public void A_trial_doubles_while_it_gets_faster_until_its_shards_are_the_limit()
    {
        Assert.Equal(1, Train(workers: 1, milliseconds: 100, measuredSeconds: 2));
        Assert.Equal(2, Train(workers: 1, milliseconds: 100));
        Assert.Equal(4, Train(workers: 2, milliseconds: 60));
        Assert.Equal(8, Train(workers: 4, milliseconds: 40));
        Assert.Equal(8, Train(workers: 8, milliseconds: 30));
        Assert.Mentions(Reason, "8 shards", "trial.shards.data", "100.0", "60.0", "40.0", "30.0");
    }

    [Fact]
    public void A_trial_that_got_slower_gives_devices_back_and_retries_much_later()
    {
        Train(workers: 1, milliseconds: 20);
        Assert.Equal(2, Train(workers: 2, milliseconds: 25, measuredSeconds: 5));
        Assert.Equal(1, Train(workers: 2, milliseconds: 25));
        Assert.Equal(QuorumCause.Leave, Decide(View(leased: 2)).Cause);
        Assert.Equal(1, Train(workers: 1, milliseconds: 26));
        Assert.Mentions(Reason, "slower", "20.0 ms on 1", "25.0 ms on 2");

        _now += TimeSpan.FromHours(1);
        Assert.Equal(2, Train(workers: 1, milliseconds: 20));
    }

    [Fact]
    public void A_trial_whose_steps_became_heavier_grows_again()
    {
        Train(workers: 1, milliseconds: 20);
        Assert.Equal(1, Train(workers: 2, milliseconds: 50));
        Assert.Equal(2, Train(workers: 1, milliseconds: 90));
    }

    [Fact]
    public void A_trial_makes_room_for_a_waiting_one_and_grows_again_afterwards()
    {
        Train(workers: 1, milliseconds: 100);
        Train(workers: 2, milliseconds: 60);
        Train(workers: 4, milliseconds: 40);
        _offer = new(7, "other/3");
        Assert.Equal(4, Train(workers: 8, milliseconds: 30));
        Assert.Mentions(Reason, "other/3");

        _offer = new(8);
        Assert.Equal(8, Train(workers: 4, milliseconds: 40));
    }

    [Fact]
    public void A_trial_near_its_end_neither_starts_a_worker_nor_waits_for_one()
    {
        _report = _report with { Updates = 9_700 };
        Assert.Equal(1, Train(workers: 1, milliseconds: 100));
        Assert.Equal(2, Train(workers: 1, milliseconds: 200));
        _report = _report with { Updates = 9_995 };
        Assert.Equal(1, Train(workers: 1, milliseconds: 200));
        Assert.Equal([_devices[1]], Decide(View(leased: 2)).Dismiss);
    }

    [Fact]
    public void The_others_train_on_until_a_new_worker_has_its_networks()
    {
        Train(workers: 1, milliseconds: 100);
        Assert.Equal(QuorumCause.Join, Decide(View(leased: 2)).Cause);
        _report = _report with { IsPreloading = true };
        Assert.Null(Decide(View(leased: 2)).Cause);
    }

    [Fact]
    public void A_trial_grows_only_into_free_memory_and_not_again_after_running_out_of_it()
    {
        Assert.Equal(1, Train(workers: 1, milliseconds: 100, room: 0));
        Assert.Mentions(Reason, "memory");
        Assert.Equal(2, Train(workers: 1, milliseconds: 100));
        _state = _state with { Shortages = new(Count: 2) };
        Assert.Equal(1, Train(workers: 2, milliseconds: 60));
        Assert.Equal(1, Train(workers: 1, milliseconds: 100));
    }

    [Fact]
    public void A_new_worker_that_refuses_does_not_end_the_trial()
    {
        Train(workers: 1, milliseconds: 100);
        _state = _state with { Quorum = _state.Quorum with { Phase = QuorumPhase.Syncing } };
        _report = _report with { Phase = QuorumMemberPhase.Refused, Reason = "port in use" };
        Assert.Equal(1, Train(workers: 2, milliseconds: 100));
        Assert.Equal(TrialPhase.Running, Decide(View(leased: 2)).State.Phase);
        Assert.Mentions(Reason, "port in use");
    }

    [Fact]
    public void A_trial_whose_weights_may_depend_on_its_workers_does_not_grow()
    {
        _trial.Exact = false;
        Assert.Equal(1, Train(workers: 1, milliseconds: 100));
        Assert.Mentions(Reason, "exact", "resources.workers");
    }

    [Fact]
    public void The_time_of_a_step_includes_the_wait_for_a_GPU_but_neither_the_start_nor_a_disturbance()
    {
        var timer = new StepTimer();
        foreach (var wait in (int[])[9_000, 3_000, 991, 991, 2_000])
        {
            for (var step = 0; step < 9; step++)
            {
                timer.EndStep(TimeSpan.FromMilliseconds(1), isRead: false);
            }

            timer.EndStep(TimeSpan.FromMilliseconds(wait), isRead: true);
        }

        Assert.Equal((TimeSpan.FromMilliseconds(100), TimeSpan.FromMilliseconds(7_018)), timer.Read());
    }

    /// <summary>Reports a measurement, checks that the decisions come to rest, and returns the number of workers that the trial then wants.</summary>
    private int Train(int workers, int milliseconds, int measuredSeconds = 10, int room = 100)
    {
        var step = TimeSpan.FromMilliseconds(milliseconds);
        _report = _report with
        {
            Pace = new(step, TimeSpan.FromSeconds(measuredSeconds), TimeSpan.FromSeconds(20), room),
        };
        _state = _state with { Quorum = _state.Quorum with { Members = _devices[..workers] } };
        for (var round = 0; round < 2; round++)
        {
            _state = _state with { Growth = TrialGrowth.Next(_state, View(workers), _offer) };
        }

        Assert.Equal(_state.Growth, TrialGrowth.Next(_state, View(workers), _offer));
        return _state.Size.Max;
    }

    private QuorumView View(int leased)
    {
        var reports = _devices.ToDictionary(device => device.Id, _ => new ReceivedReport(_report, _now));
        return new(_devices[..leased], new HashSet<string>(), reports, QuorumSource.Beginning, Stop: false, _now);
    }

    private TrialDecision Decide(QuorumView quorum)
    {
        var lease = new Lease("t/0", 1, quorum.Leased) { Min = 1 };
        var view = new TrialView(lease, "", quorum, _now) { Offer = _offer };
        return TrialLifecycle.Next(_state with { Lease = lease }, view, QuorumTimeouts.Default);
    }
}
