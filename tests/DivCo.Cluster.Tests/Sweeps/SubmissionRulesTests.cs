using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class SubmissionRulesTests
{
    private static readonly SweepSpec _spec = ResolvedSpec.Of(Specs.Random(maxTrials: 2, maxConcurrent: 1)).Complete;
    private static readonly SweepFolder _folder = new("/nowhere/faces");

    private static readonly CoordinatorState _hers = SweepPlan.Create(_spec, DateTimeOffset.UnixEpoch) with
    {
        Phase = SweepPhase.Stopped,
        SubmittedBy = "alice",
        Team = "vision",
    };

    [Fact]
    public void An_id_is_refused_if_another_spec_has_it_or_if_it_looks_like_a_snapshot()
    {
        Assert.Null(SubmissionRules.FindConflict(_hers, _folder, Submit("alice")));
        Assert.Mentions(
            SubmissionRules.FindConflict(_hers, _folder, Submit("bob", trial => trial.BatchSize *= 2))!,
            "batch_size"
        );
        Assert.Null(SubmissionRules.FindConflict(new(), _folder, Submit("bob")));
        Assert.NotNull(SubmissionRules.FindConflict(new(), new("/nowhere/faces-before-1"), Submit("bob")));
    }

    [Fact]
    public void Only_a_sweep_that_has_ended_continues_and_only_with_settings_that_its_trials_fit()
    {
        var longer = Submit("alice", trial => trial.Steps *= 2);
        Assert.Null(SubmissionRules.FindContinuationRefusal(_hers, _folder, longer));
        Assert.NotNull(
            SubmissionRules.FindContinuationRefusal(_hers with { Phase = SweepPhase.Running }, _folder, longer)
        );
        Assert.NotNull(
            SubmissionRules.FindContinuationRefusal(_hers with { Hold = new() { StopsSweep = true } }, _folder, longer)
        );
        Assert.Mentions(
            SubmissionRules.FindContinuationRefusal(_hers, _folder, Submit("alice", trial => trial.BatchSize *= 2))!,
            "batch_size"
        );
    }

    [Fact]
    public void A_continued_sweep_keeps_its_owner_and_its_hold_whoever_starts_it()
    {
        var held = _hers with { Hold = new() };
        var next = KeptTrials.Begin(held, _spec, trials: [], DateTimeOffset.UnixEpoch);
        var (started, _) = SubmissionRules.Admit(next, Submit("bob"), DateTimeOffset.UnixEpoch);
        Assert.Equal(("alice", "vision", held.Hold), (started!.SubmittedBy, started.Team, started.Hold));
    }

    private static Submission Submit(string user, Action<TrialSpec>? change = null)
    {
        var spec = _spec.Clone();
        change?.Invoke(spec.Trial);
        return new(spec, new(user, IsOperator: false), Call: null);
    }
}
