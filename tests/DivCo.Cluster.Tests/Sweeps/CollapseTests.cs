using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class CollapseTests
{
    private static readonly TrialSpec _trial = new()
    {
        Negatives = 10,
        BatchSize = 32,
        ContrastiveReduction = "mean",
        Checkpoint = new CheckpointSpec { Every = 10 },
    };

    [Fact]
    public void A_healthy_training_is_not_a_collapse()
    {
        // Values like those of a real training run on Fashion-MNIST: diversity fluctuates,
        // the discriminator is often far ahead, and the contrastive loss falls.
        var watch = Taken([
            .. Enumerable
                .Range(1, 30)
                .Select(i =>
                    Figures(i * 50, 0.05 + (0.04 * Math.Sin(i)), 0.3 + (0.25 * Math.Cos(i)), 2.397 - (0.05 * i))
                ),
        ]);
        Assert.Null(watch.Found);
        Assert.Equal(3, watch.Window.Count);
    }

    [Fact]
    public void One_image_for_all_latents_is_found_after_three_checkpoints_and_not_before_a_hundred_steps()
    {
        Assert.Null(Taken(Figures(20, 1e-7), Figures(40, 1e-7), Figures(60, 1e-7), Figures(80, 1e-3)).Found);
        Assert.Null(Taken(Figures(100, 1e-7), Figures(150, 1e-7)).Found);
        var found = Taken(Figures(100, 1e-7), Figures(150, 1e-7), Figures(200, 2e-7)).Found!;
        Assert.Equal(200, found.Step);
        Assert.Mentions(found.Reason, "mode collapse", "variance 2e-7");
    }

    [Fact]
    public void Checkpoints_of_interruptions_do_not_change_the_finding()
    {
        Assert.Null(Taken(Figures(100, 1e-7), Figures(101, 1e-7), Figures(102, 1e-7)).Found);
        var found = Taken(Figures(100, 1e-7), Figures(150, 1e-7), Figures(153, 0.1), Figures(200, 1e-7)).Found;
        Assert.Equal(200, found?.Step);
    }

    [Fact]
    public void No_value_of_a_loop_shows_a_collapse()
    {
        CheckpointEntry[] checkpoints = [.. Enumerable.Range(1, 4).Select(i => Figures(100 * i, 1e-7))];
        Assert.NotNull(new CollapseWatch().Add(checkpoints, _trial).Found);
        Assert.Null(new CollapseWatch().Add(checkpoints, new(_trial) { Module = "train.py:main" }).Found);
    }

    [Fact]
    public void Lost_diversity_lost_margin_and_a_saturated_discriminator_are_told_apart()
    {
        Assert.Mentions(
            Reason(Figures(100, 0.1), Figures(200, 0.004), Figures(300, 0.003), Figures(400, 0.002)),
            "mode collapse",
            "variance 0.002",
            "0.1"
        );
        Assert.Mentions(
            Reason(
                Figures(100, 0.1, contrast: 1.5),
                Figures(200, 0.1, contrast: 2.39),
                Figures(300, 0.1, contrast: 2.395),
                Figures(400, 0.1, contrast: 2.3978)
            ),
            "positives",
            "negatives"
        );
        Assert.Mentions(
            Reason(
                Figures(100, 0.1),
                Figures(200, 0.04, lossD: 0.005),
                Figures(300, 0.04, lossD: 0.002),
                Figures(400, 0.03, lossD: 0.005)
            ),
            "every generated"
        );
        Assert.Mentions(
            Reason(Figures(100, 0.1, lossD: 1e-4), Figures(200, 0.1, lossD: 1e-5), Figures(300, 0.1, lossD: 2e-5)),
            "discriminator",
            "loss 2e-5"
        );

        // A discriminator that is far ahead isn't a collapse as long as the images stay diverse.
        Assert.Null(
            Taken(
                Figures(100, 0.1, lossD: 0.005),
                Figures(200, 0.1, lossD: 0.005),
                Figures(300, 0.09, lossD: 0.005)
            ).Found
        );
    }

    [Fact]
    public void Values_that_are_not_finite_neither_show_nor_hide_a_collapse()
    {
        var broken = Figures(50, double.PositiveInfinity, lossD: double.NaN, contrast: double.NaN);
        Assert.Null(Taken(broken, Figures(100, 0.1), Figures(200, 0.1), Figures(300, 0.1)).Found);

        var lostMargin = Enumerable.Range(2, 3).Select(i => Figures(100 * i, 0.1, contrast: 2.3978));
        Assert.Mentions(Reason([broken, Figures(100, 0.1, contrast: 1.5), .. lostMargin]), "positives");
    }

    [Fact]
    public void A_trial_that_fails_otherwise_after_a_NaN_loss_has_not_diverged()
    {
        var state = SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch));
        var crashed = Specs.Report(TrialPhase.Failed) with { Metrics = new() { ["loss_d"] = double.NaN } };
        state = SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [0] = crashed });

        Assert.Equal(1, SweepPlan.CountFailures(state));
        Assert.Equal(TrialPhase.Queued, SweepControl.Resume(state, index: null).Trials[0].Phase);
    }

    [Theory]
    [InlineData(SweepSpecRules.Minimize, double.NegativeInfinity)]
    [InlineData(SweepSpecRules.Maximize, double.PositiveInfinity)]
    public void Stopping_rules_never_take_an_infinite_value_for_the_best(string goal, double value)
    {
        var spec = Specs.Random();
        spec.Goal[0].Direction = goal;
        spec.EarlyTerminate = new() { Type = "asha", Eta = 3 };
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        state = state.With([state.Trials[0] with { Values = [new StepValues(10, [value])] }]);

        Assert.Equal(double.PositiveInfinity, TrialScores.BuildCurves(state).Trials[0].ScoreAt(10));
    }

    [Fact]
    public void Checkpoints_that_are_proposed_again_change_nothing()
    {
        CheckpointEntry[] course = [Figures(100, 0.1), Figures(200, 1e-7), Figures(300, 1e-7)];
        var watch = Taken(course);
        Assert.Same(watch, watch.Add(course, _trial));
        Assert.Equal(watch.Window, new CollapseWatch().Add([.. course.Reverse()], _trial).Window);
    }

    [Theory]
    [InlineData(SweepSpecRules.ReportCollapse, false)]
    [InlineData(SweepSpecRules.StopOnCollapse, true)]
    public void The_policy_decides_what_is_done_once(string policy, bool stops)
    {
        var state = Collapsed(policy);
        Assert.Equal(stops, state.Trials[0].Stop);
        Assert.NotNull(state.Trials[0].Collapse.Found);

        // A trial that a user resumes isn't stopped again for the same collapse.
        var ended = SweepPlan.ApplyReports(
            state,
            new Dictionary<int, TrialReport> { [0] = Specs.Report(TrialPhase.Stopped) }
        );
        Assert.Equal(TrialPhase.Stopped, ended.Trials[0].Phase);
        var resumed = SweepPlan.ApplyReports(
            SweepControl.Resume(ended, 0),
            new Dictionary<int, TrialReport> { [0] = Specs.Report(TrialPhase.Running, run: 2) }
        );
        Assert.False(resumed.Trials[0].Stop);
    }

    /// <summary>
    /// If a trial diverges, the cause is its settings, not the devices. So the failure
    /// doesn't count toward the limit of failed trials. A retry would only end the same way.
    /// </summary>
    [Fact]
    public void Trials_that_diverged_do_not_end_the_sweep_and_are_not_trained_again()
    {
        var spec = Specs.Random(maxTrials: 8, maxConcurrent: 8);
        spec.Limits.MaxFailed = 3;
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        state = SweepPlan.Next(
            SweepPlan.ApplyReports(state, state.Trials.Take(7).ToDictionary(trial => trial.Index, _ => Diverged()))
        );
        Assert.Equal(SweepPhase.Running, state.Phase);
        Assert.All(state.Trials.Take(7), trial => Assert.NotNull(trial.Collapse.Found));
        state = SweepPlan.Next(
            SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [7] = Specs.Report(TrialPhase.Succeeded) })
        );
        Assert.Equal(SweepPhase.Succeeded, state.Phase);

        var resumed = SweepControl.Resume(state, index: null);
        Assert.All(resumed.Trials.Take(7), trial => Assert.Equal(TrialPhase.Failed, trial.Phase));
        Assert.Equal(TrialPhase.Queued, SweepControl.Resume(state, index: 2).Trials[2].Phase); // a user may still resume a single trial
    }

    [Theory]
    [InlineData(10, SweepPhase.Succeeded)]
    [InlineData(0, SweepPhase.Failed)]
    public void Trials_that_run_out_of_memory_only_end_a_sweep_in_which_nothing_has_trained(int step, SweepPhase end)
    {
        var spec = Specs.Random(maxTrials: 8, maxConcurrent: 8);
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        var tooLarge = Specs.Report(TrialPhase.Failed) with { Step = 0, IsOutOfMemory = true };
        var reports = state.Trials.ToDictionary(trial => trial.Index, _ => tooLarge);
        reports[7] = step > 0 ? Specs.Report(TrialPhase.Succeeded) with { Step = step } : tooLarge;
        Assert.Equal(end, SweepPlan.Next(SweepPlan.ApplyReports(state, reports)).Phase);
        Assert.Equal(step > 0 ? 0 : 8, SweepPlan.CountFailures(SweepPlan.ApplyReports(state, reports)));
    }

    private static TrialReport Diverged() => Specs.Report(TrialPhase.Failed) with { Step = 10, HasDiverged = true };

    private static CoordinatorState Collapsed(string policy)
    {
        var spec = Specs.Random();
        spec.OnCollapse = policy;
        return Collapse(SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch)), run: 1);
    }

    private static CoordinatorState Collapse(CoordinatorState state, int run) =>
        SweepPlan.ApplyReports(
            state,
            new Dictionary<int, TrialReport>
            {
                [0] = Specs.Report(TrialPhase.Running, run, Figures(100, 1e-7), Figures(150, 1e-7), Figures(200, 1e-7)),
            }
        );

    private static string Reason(params CheckpointEntry[] course) => Taken(course).Found!.Reason;

    private static CollapseWatch Taken(params CheckpointEntry[] course) =>
        course.Aggregate(new CollapseWatch(), (watch, checkpoint) => watch.Add([checkpoint], _trial));

    private static CheckpointEntry Figures(int step, double variance, double lossD = 0.7, double contrast = 1.5) =>
        Specs.Checkpoint(step, 1) with
        {
            Metrics = new Dictionary<string, double>
            {
                ["loss_g"] = 1,
                ["loss_d"] = lossD,
                ["loss_contra"] = contrast,
                ["sample_variance"] = variance,
                ["kernel_distance"] = double.NaN,
            },
        };
}
