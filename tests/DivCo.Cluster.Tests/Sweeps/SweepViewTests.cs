using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Trials;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class SweepViewTests : IDisposable
{
    private readonly TrainedFolder _results = new();

    /// <summary>The first sweep.json is written before the pool has answered, and lists show it for seconds.</summary>
    [Theory]
    [InlineData(WaitCause.Undecided, State.Running)]
    [InlineData(WaitCause.Turn, State.Queued)]
    public void A_sweep_is_only_queued_after_the_pool_has_made_it_wait(WaitCause cause, State expected)
    {
        var begun = SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch));
        var answer = TrialView.Create(new(null, new("any words", cause)), quorum: null, DateTimeOffset.UnixEpoch);
        var decision = TrialLifecycle.Next(
            new() { Order = new(1, "hash", new(), new(), false, []) },
            answer,
            QuorumTimeouts.Default
        );
        var status = TrialStatus.Create(decision.State, decision, writeBlocker: null, "");
        var report = Specs.Report(TrialPhase.Queued) with { Waiting = status.Waiting };
        var state = SweepPlan.ApplyReports(begun, begun.Trials.ToDictionary(trial => trial.Index, _ => report));
        var view = new SweepView("s", new LiveTrials(TimeProvider.System, NullLogger.Instance), _results.Options);
        Assert.Equal(expected, view.Create(state, shown: []).Status.GetShownState());
    }

    public void Dispose() => _results.Dispose();
}
