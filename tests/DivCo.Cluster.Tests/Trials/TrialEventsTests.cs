using DivCo.Api.V1;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialEventsTests
{
    private static readonly DateTimeOffset _begin = DateTimeOffset.UnixEpoch;

    [Fact]
    public void The_events_of_a_trial_follow_from_its_records()
    {
        var state = Follow(new TrialState(), new TrialState { Order = Order(run: 1, "a") }, 0);
        state = Follow(state, Runs(state, epoch: 1, workers: 2), 1);
        state = Follow(
            state,
            state with
            {
                Proposals = [new CheckpointEntry("step-000010-e1", "", "", 10, 1, [], "", "", _begin)],
            },
            2
        );
        state = Follow(state, Runs(state, epoch: 2, workers: 1), 3);
        state = Follow(state, Runs(state, epoch: 3, workers: 2), 4);
        state = Follow(state, state with { Phase = TrialPhase.Stopped, Reason = "stopped, as asked" }, 5);
        Assert.Equal((_begin.AddSeconds(1), _begin.AddSeconds(5)), (state.StartedAt, state.EndedAt));

        // The trial is resumed.
        state = Follow(state, new TrialState { Order = Order(run: 2, "a") }, 6);
        Assert.Equal((_begin.AddSeconds(1), null), (state.StartedAt, state.EndedAt));
        state = Follow(state, Runs(state, epoch: 4, workers: 2), 7);
        Assert.Equal(
            "started checkpoint worker_lost worker_joined stopped started",
            string.Join(' ', state.Events.Select(one => one.Kind))
        );
        Assert.Equal([2, 0, 1, 2, 0, 2], state.Events.Select(one => one.Workers));
        Assert.Equal([1, 2, 3, 4, 5, 7], state.Events.Select(one => one.At.Seconds));
    }

    [Fact]
    public void A_phase_keeps_its_start_when_its_decision_is_written_a_second_time()
    {
        var queued = Follow(new TrialState(), new TrialState { Order = Order(run: 1, "a") }, 0);
        var running = Follow(queued, Runs(queued, epoch: 1, workers: 1), 1);
        var decided = TrialLifecycle.Requeue(running, "preempted");
        var done = Follow(Follow(running, decided, 2), decided, 3);
        Assert.Equal(_begin.AddSeconds(2), done.PhaseSince);
    }

    [Fact]
    public void The_oldest_events_are_dropped()
    {
        var state = new TrialState { Order = Order(run: 1, "a") };
        for (var epoch = 1; epoch <= 2 * TrialEvents.Kept; epoch++)
        {
            state = Follow(state, Runs(state, (uint)epoch, workers: 1), epoch);
        }

        Assert.Equal(TrialEvents.Kept, state.Events.Count);
        Assert.Equal(2 * TrialEvents.Kept, state.Events[^1].At.Seconds);
    }

    private static TrialState Follow(TrialState before, TrialState after, int second) =>
        TrialEvents.AddEvents(before, after, step: second, _begin.AddSeconds(second));

    private static TrialState Runs(TrialState state, uint epoch, int workers) =>
        state with
        {
            Phase = TrialPhase.Running,
            Quorum = new QuorumState
            {
                Epoch = epoch,
                Phase = QuorumPhase.Running,
                Members =
                [
                    .. Enumerable
                        .Range(0, workers)
                        .Select(number => new DivCo.Cluster.Devices.Device($"silo/cpu{number}", "silo", "", null!, "")),
                ],
            },
        };

    private static TrialOrder Order(int run, string hash) =>
        new(run, hash, new TrialSpec(), new Resources(), false, []);
}
