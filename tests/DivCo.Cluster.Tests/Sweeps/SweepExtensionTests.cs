using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class SweepExtensionTests
{
    [Fact]
    public void A_sweep_that_has_ended_goes_on_with_more_trials_and_another_space()
    {
        var state = Ended();
        var hashes = state.Trials.Select(trial => TrialHash.Of(SweepPlan.Resolve(state.Spec!, trial))).ToList();
        var wider = state.Spec!.Clone();
        wider.Method = "auto";
        wider.Parameters["lambda_contra"].Max = 100;
        var (extended, refusal) = SweepExtension.Extend(state, wider, moreTrials: 2);
        Assert.Null(refusal);
        var next = SweepPlan.Next(extended!);
        Assert.Equal((SweepPhase.Running, 8), (next.Phase, next.Trials.Count));
        Assert.Equal(
            hashes,
            next.Trials.Take(6)
                .Select(trial => TrialHash.Of(SweepPlan.Resolve(next.Spec!, trial with { Resolved = null })))
        );
        Assert.All(next.Trials.Skip(6), trial => Assert.Equal(TrialPhase.Queued, trial.Phase));
    }

    [Fact]
    public void All_changes_that_make_values_incomparable_are_refused_together()
    {
        var state = Ended();
        var other = state.Spec!.Clone();
        other.Trial.Steps = 200;
        other.Goal[0].Name = "loss_d";
        other.Limits.MaxTrials = 3;
        var (_, refusal) = SweepExtension.Extend(state, other, moreTrials: 0);
        Assert.Mentions(refusal, "trial.steps:", "200", "100");
        Assert.Mentions(refusal, "goal:", "differs");
        Assert.Mentions(refusal, "limits.max_trials: 3", "6 trials");
    }

    [Theory]
    [InlineData("radius", 0.001)]
    [InlineData("optimizer.warmup", 0)]
    public void A_search_gains_a_hyperparameter_and_its_trials_keep_their_fixed_value(string path, double old)
    {
        var state = Ended();
        var wider = state.Spec!.Clone();
        ParameterPath.Set(wider.Trial, path, null);
        wider.Parameters[path] = new() { Values = { Value.ForNumber(old), Value.ForNumber(1) } };
        wider = ResolvedSpec.Of(wider).Complete;
        var (extended, refusal) = SweepExtension.Extend(state, wider, moreTrials: 2);

        Assert.Null(refusal);
        Assert.All(extended!.Trials, trial => Assert.Equal(old, trial.Parameters.Fields[path].NumberValue));
        Assert.Equal(6, SweepPlan.FindChangedTrials(state, extended).Count());
        Assert.Equal(8, SweepPlan.Next(extended).Trials.Count);
        Assert.All(SettingChanges.List(state.Spec, wider, _ => true), change => Assert.True(change.KeepsTrials));
    }

    [Fact]
    public void Another_length_keeps_the_trials_unless_they_have_trained_further()
    {
        var state = Ended();
        state = state.With(state.Trials.Select(trial => trial with { Step = 100 }));
        Assert.Null(LongerTraining.Find(state.Spec!, state.Spec!));
        Assert.Null(Refuse(steps: 200));
        Assert.Mentions(Refuse(steps: 50), "trial.steps", "50", "100");

        string? Refuse(int steps)
        {
            var asked = ResolvedSpec.Of(StoredChoices.WithLength(state.Spec!, new() { Steps = steps })).Complete;
            return ExtensionPlanner.Plan(state, new() { Spec = asked }, new("alice", IsOperator: false)).Refusal;
        }
    }

    private static CoordinatorState Ended()
    {
        var state = SweepPlan.Next(
            SweepPlan.Create(Specs.Random(maxTrials: 6, maxConcurrent: 2), DateTimeOffset.UnixEpoch)
        );
        while (!state.Phase.HasEnded())
        {
            state = SweepPlan.Next(
                SweepPlan.ApplyReports(
                    state,
                    state
                        .Live()
                        .ToDictionary(trial => trial.Index, trial => Specs.Report(TrialPhase.Succeeded, trial.Run))
                )
            );
        }

        return state;
    }
}
