using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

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
            (3, checkpoint.Name, $"100-{checkpoint.StateSha256}", 200, 0.1),
            (one.Origin!.Trial, one.Origin.Checkpoint, order.Trial.Origin, order.Trial.Steps, order.Trial.Tau)
        );
        Assert.Equal(state.Trials[3].Parameters.Fields["lambda_contra"], one.Parameters.Fields["lambda_contra"]);
        Assert.Equal(200, QuorumSource.StartOf(order.Trial).Commit.Updates);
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
        Assert.Empty(
            SweepSpecRules.Check(
                StartFields.Vary(state.Spec!, one.Parameters.Fields, new AddTrialsRequest().Parameters)
            )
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

    [Theory]
    [InlineData("optimizer.lr", "0.00005", true)]
    [InlineData("objective", "mode_seeking", true)]
    [InlineData("batch_size", "64", true)]
    [InlineData("optimizer.lr", "7", false)]
    [InlineData("optimizer.lr", "high", false)]
    [InlineData("lambda_l1", "1", false)]
    [InlineData("learning", "1", false)]
    [InlineData("start_from", "other/0", false)]
    public void A_trial_that_continues_another_may_change_any_field(string path, string value, bool isValid)
    {
        var state = PaperSweep.Run(Specs.Random(), (trial, _) => trial.Index);
        var request = new AddTrialsRequest
        {
            From = 3,
            Steps = 200,
            Parameters = { [path] = ParameterPath.ParseValue(value) },
        };
        var (next, refusal) = SweepExtension.AddTrials(state, request);
        if (isValid)
        {
            Assert.Null(refusal);
            var changed = ParameterPath.Get(SweepPlan.Next(next!).Trials[^1].Resolved!, path)!;
            Assert.Equal(request.Parameters[path], ParameterPath.ParseValue($"{changed}"));
        }
        else
        {
            Assert.Mentions(refusal!, path);
        }
    }

    [Fact]
    public void A_source_stays_until_all_trials_that_start_from_it_have_finished()
    {
        var state = PaperSweep.Run(Specs.Random(), (trial, _) => trial.Index);
        state = SweepPlan.Next(
            SweepExtension
                .AddTrials(
                    state,
                    new AddTrialsRequest
                    {
                        From = 3,
                        Steps = 200,
                        Seeds = 2,
                    }
                )
                .State!
        );

        Assert.Empty(With(TrialPhase.Succeeded, TrialPhase.Queued).FindUnusedSources([6]));
        Assert.Empty(With(TrialPhase.Succeeded, TrialPhase.Failed).FindUnusedSources([6, 7]));
        Assert.Equal(
            [state.Trials[6].Resolved!.Origin],
            With(TrialPhase.Succeeded, TrialPhase.Succeeded).FindUnusedSources([3, 7])
        );

        CoordinatorState With(TrialPhase first, TrialPhase second) =>
            state with
            {
                Trials =
                [
                    .. state.Trials.Take(6),
                    state.Trials[6] with
                    {
                        Phase = first,
                    },
                    state.Trials[7] with
                    {
                        Phase = second,
                    },
                ],
            };
    }

    [Theory]
    [InlineData("pbt", 100, null, null)]
    [InlineData("random", 100, 60, null)]
    [InlineData("random", 100, 40, "early_terminate.min_steps")]
    [InlineData("random", 40, null, "trial.steps")]
    public void The_steps_of_a_sweep_include_those_of_its_source(
        string method,
        int steps,
        int? minSteps,
        string? refused
    )
    {
        var spec = Specs.Random(maxTrials: 20, maxConcurrent: 5);
        spec.Method = method;
        spec.Trial.Steps = steps;
        spec.EarlyTerminate = minSteps is { } first ? new EarlyTerminate { MinSteps = first } : null;
        spec.Trial.StartFrom = "other/0";
        spec.Trial.Origin = StartFields.FormatOrigin(40, new string('a', 64));
        spec = SweepDefaults.Apply(spec);

        Assert.Equal(refused, SweepSpecRules.Check(spec).SingleOrDefault()?.Field);
        if (refused is null)
        {
            Assert.Equal(SweepPhase.Succeeded, PaperSweep.Run(spec, (trial, _) => trial.Index).Phase);
        }
    }

    /// <summary>
    /// Population-based training pays off if the best settings change during the training, as with a falling learning rate. This test checks which
    /// trials are replaced, and which settings the new trials get.
    /// </summary>
    [Fact]
    public void The_worst_of_a_population_go_on_from_the_best_with_other_settings()
    {
        var spec = Specs.Random(maxTrials: 40, maxConcurrent: 10);
        spec.Method = "pbt";
        spec.EarlyTerminate = null;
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
            Assert.Equal(SweepPlan.CreateOrder(state, trial).Trial.Origin, trial.Origin!.Format());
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
