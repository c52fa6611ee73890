using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class OperatorHoldTests
{
    private static readonly Requester _owner = new("bob", IsOperator: false);
    private static readonly Requester _operator = new("ops", IsOperator: true);

    private CoordinatorState _state = new()
    {
        Spec = ResolvedSpec.Of(new SweepSpec()).Complete,
        SubmittedBy = _owner.Name,
        Trials =
        [
            .. Enumerable
                .Range(0, 2)
                .Select(index => new TrialRecord
                {
                    Index = index,
                    Parameters = new(),
                    Phase = TrialPhase.Stopped,
                }),
        ],
    };

    [Fact]
    public void Only_an_operator_continues_a_sweep_that_an_operator_has_stopped()
    {
        Assert.Null(Change(_operator, OperatorHold.AddStop(SweepControl.Stop(_state, index: null), null, _operator)));
        Assert.NotNull(Change(_owner, SweepControl.Resume(_state, index: 0), trial: 0));
        Assert.NotNull(Change(_owner, SweepControl.Reopen(_state, "extended")));
        Assert.NotNull(_state.Hold!.FindSuccessorRefusal());
        Assert.Null(Change(_operator, SweepControl.Resume(_state, index: null)));
        Assert.Null(Change(_owner, SweepControl.Reopen(_state, "extended")));
    }

    [Fact]
    public void An_owner_resumes_all_trials_but_the_one_that_an_operator_has_stopped()
    {
        _state = OperatorHold.AddStop(OperatorHold.AddStop(_state, 0, _operator), 1, _owner);
        Assert.Mentions(Change(_owner, SweepControl.Resume(_state, index: 0), trial: 0), "operator", "trial 0");
        Assert.Null(Change(_owner, SweepControl.Resume(_state, index: null)));
        Assert.Equal([TrialPhase.Stopped, TrialPhase.Queued], _state.Trials.Select(trial => trial.Phase));
    }

    private string? Change(Requester requester, CoordinatorState wanted, int? trial = null)
    {
        var (next, refusal) = OperatorHold.Apply(_state, wanted, trial, requester);
        _state = next ?? _state;
        return refusal;
    }
}
