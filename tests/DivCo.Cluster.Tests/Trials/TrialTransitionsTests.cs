using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialTransitionsTests
{
    private static readonly TrialOrder _order = new(1, "hash", new(), new(), Stop: false, []);
    private static readonly TrialState _queued = TrialLifecycle.ApplyOrder(new(), _order);
    private static readonly TrialState _running = TrialLifecycle.AssignLease(_queued, new("t/0", 1, []));

    [Fact]
    public void A_run_is_requested_starts_and_ends_and_a_retry_is_requested_again()
    {
        var failed = _running with { Phase = TrialPhase.Failed };
        Assert.Equal(TrialTransition.Requested, TrialTransitions.Find(new(), _queued));
        Assert.Equal(TrialTransition.Started, TrialTransitions.Find(_queued, _running));
        Assert.Equal(TrialTransition.Ended, TrialTransitions.Find(_queued, TrialLifecycle.StopWaiting(_queued)));
        Assert.Equal(TrialTransition.Failed, TrialTransitions.Find(_running, failed));
        Assert.Null(TrialTransitions.Find(failed, failed with { Lease = null }));
        Assert.Equal(
            TrialTransition.Requested,
            TrialTransitions.Find(failed, TrialLifecycle.ApplyOrder(failed, _order with { Run = 2 }))
        );
    }

    [Fact]
    public void Giving_up_devices_is_a_preemption_or_a_move_and_losing_them_is_an_interruption()
    {
        var preempted = _running with { PauseReason = "why", IsPreempted = true };
        Assert.Null(TrialTransitions.Find(_running, preempted));
        Assert.Equal(TrialTransition.Preempted, FindAtRequeue(preempted));
        Assert.Equal(TrialTransition.Moved, FindAtRequeue(preempted with { IsPreempted = false }));
        Assert.Equal(TrialTransition.Interrupted, FindAtRequeue(preempted with { PauseReason = null }));
        Assert.Equal(TrialTransition.Interrupted, TrialTransitions.Find(_running, _running.AddIncident("lost")));

        static TrialTransition? FindAtRequeue(TrialState state) =>
            TrialTransitions.Find(state, TrialLifecycle.Requeue(state, "left"));
    }
}
