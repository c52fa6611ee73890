using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>
/// Trials that continue from another trial's checkpoint, either because a user asked for it or as part of population-based training.
/// </summary>
public sealed class OriginTests
{
    [Fact]
    public void A_trial_goes_on_from_the_checkpoint_of_another_with_a_hash_of_its_own()
    {
        var state = PaperSweep.Run(Specs.Random(), (trial, _) => trial.Index);
        var (next, refusal) = SweepExtension.AddTrials(
            state,
            new AddTrialsRequest
            {
                From = 3,
                Steps = 200,
                Parameters = { ["tau"] = Google.Protobuf.WellKnownTypes.Value.ForNumber(0.1) },
            }
        );
        Assert.Null(refusal);
        var one = SweepPlan.Next(next!).Trials[^1];
        var order = SweepPlan.CreateOrder(SweepPlan.Next(next!), one);
        var checkpoint = state.Trials[3].Checkpoints[^1];
        Assert.Equal(
            (3, checkpoint.Name, checkpoint.StateSha256, 200, 0.1),
            (order.Origin!.Trial, order.Origin.Checkpoint, order.Trial.Origin, order.Trial.Steps, order.Trial.Tau)
        );
        Assert.Equal(state.Trials[3].Parameters.Fields["lambda_contra"], one.Parameters.Fields["lambda_contra"]);
        Assert.Equal(TrialHash.Of(SweepPlan.Resolve(state.Spec!, state.Trials[3])), order.Origin.TrialHash);
        var anew = order.Trial.Clone();
        anew.ClearOrigin();
        Assert.NotEqual(TrialHash.Of(anew), order.TrialHash);

        Assert.Mentions(
            Refusal(
                new AddTrialsRequest
                {
                    From = 3,
                    FromStep = 7,
                    Steps = 200,
                }
            ),
            "no such checkpoint",
            "steps"
        );
        Assert.Mentions(Refusal(new AddTrialsRequest { From = 3 }), "100", "greater", "100");
        Assert.Mentions(Refusal(new AddTrialsRequest { From = 9, Steps = 200 }), "trial", "0 to 5");
        Assert.Contains(
            "--steps needs --from",
            Refusal(new AddTrialsRequest { Steps = 200 }),
            StringComparison.Ordinal
        );

        string Refusal(AddTrialsRequest request) => SweepExtension.AddTrials(state, request).Refusal!;
    }

    /// <summary>
    /// Population-based training pays off if the best settings change during the training, as with a falling learning rate. This test checks which
    /// trials are replaced, and which settings the new trials get.
    /// </summary>
    [Fact]
    public void The_worst_of_a_population_go_on_from_the_best_with_other_settings()
    {
        var spec = Specs.Random(maxTrials: 40, maxConcurrent: 10);
        (spec.Method, spec.EarlyTerminate) = ("pbt", null);
        spec = SweepDefaults.Apply(spec);
        spec.EarlyTerminate.MinSteps = 20;
        Assert.Empty(SweepSpecRules.Check(spec));
        var state = PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["lambda_contra"].NumberValue);
        var replaced = state.Trials.Where(trial => trial.Halt == TrialHalt.Stop).ToList();
        var later = state.Trials.Where(trial => trial.Origin is not null).ToList();
        Assert.Equal((SweepPhase.Succeeded, replaced.Count), (state.Phase, later.Count));
        Assert.InRange(later.Count, 4, 30);
        Assert.Equal(10, state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded));
        Assert.All(later, trial =>
        {
            Assert.Equal(SweepPlan.CreateOrder(state, trial).Trial.Origin, trial.Origin!.StateSha256);
            Assert.Matches(@"^pbt: .*trial \d+.*best \d.*changed", trial.SearchReason);
            Assert.NotEqual(state.Trials[trial.Origin.Trial].Parameters, trial.Parameters);
        });
        Assert.InRange(
            later.Average(trial => trial.Parameters.Fields["lambda_contra"].NumberValue),
            0.1,
            state.Trials.Take(10).Average(trial => trial.Parameters.Fields["lambda_contra"].NumberValue)
        );
    }
}
