using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Trials;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests of a search over a loop that validates itself. Its trials have 900 steps, and only their validations get checkpoints.</summary>
public sealed class LoopSweepTests
{
    [Theory]
    [InlineData("precision")]
    [InlineData("frechet_distance")]
    [InlineData("image_distance")]
    [InlineData("loss_g")]
    [InlineData("train_loss")]
    [InlineData("lr/g")]
    public void Any_name_can_be_the_goal_with_a_direction(string name)
    {
        Assert.DoesNotContain(
            SweepSpecRules.Check(ResolvedSpec.Of(CreateSpec(new() { Type = "asha", Patience = 3 }, name))),
            IsAboutGoal
        );

        var spec = CreateSpec(rule: null, name);
        spec.Goal[0].ClearDirection();
        Assert.Mentions(
            Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec)), IsAboutGoal).ToString(),
            name,
            "direction"
        );

        static bool IsAboutGoal(Violation violation) => violation.Field.Split('.')[0] is "goal" or "early_terminate";
    }

    [Fact]
    public void Early_stopping_without_a_validation_needs_checkpoints()
    {
        var spec = CreateSpec(new() { Type = "asha", Patience = 3 }, MetricNames.RecentLoss);
        Assert.Equal(
            ["early_terminate", "early_terminate.patience"],
            GoalRules.CheckWithoutValidation(spec).Select(violation => violation.Field)
        );
        spec.Trial.Checkpoint.Every = 100;
        Assert.Empty(GoalRules.CheckWithoutValidation(spec));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Asha_pauses_and_resumes_trials_that_validate_at_different_steps(int goals)
    {
        var state = Begin(new() { Type = "asha" }, goals == 1 ? ["loss_g"] : ["loss_g", "other"]);
        state = Report(state, 0, TrialPhase.Running, Validate(70, 9), Validate(140, 3));
        Assert.Equal((TrialHalt.None, 100), (state.Trials[0].Halt, state.Trials[0].Rung));

        state = Report(state, 1, TrialPhase.Running, Validate(110, 4));
        state = Report(state, 1, TrialPhase.Stopped);
        state = Report(state, 2, TrialPhase.Running, Validate(130, 5));
        state = Report(state, 2, TrialPhase.Stopped);
        Assert.All(state.Trials.Skip(1).Take(2), trial => Assert.Equal(TrialPhase.Paused, trial.Phase));

        // The best of the others takes the place of a trial that fails.
        state = Report(state, 0, TrialPhase.Failed);
        Assert.Equal(
            [TrialPhase.Failed, TrialPhase.Queued, TrialPhase.Paused],
            state.Trials.Take(3).Select(trial => trial.Phase)
        );
    }

    /// <remarks>The smallest batch is the worst after one epoch, and the best later. After equal steps, it has trained the fewest epochs.</remarks>
    [Theory]
    [InlineData(1, null, 3)]
    [InlineData(2, null, 3)]
    [InlineData(1, 10, 5)]
    public void Asha_compares_batch_sizes_after_equal_epochs(int goals, int? minSteps, int epochs)
    {
        EarlyTerminate rule = minSteps is { } first
            ? new() { Type = "asha", MinSteps = first }
            : new() { Type = "asha" };
        var state = Begin(SearchBatchSizes(rule, goals == 1 ? ["loss_g"] : ["loss_g", "other"], 4, 8, 16));
        foreach (var index in new[] { 0, 2, 1 })
        {
            state = ReportEpochs(state, index, epochs - 1, epoch => epoch == 1 ? 90 - index : index - (10 * epoch));
            Assert.Equal(TrialHalt.None, state.Trials[index].Halt);
            state = ReportEpochs(state, index, epochs, epoch => index - (10 * epoch));
            Assert.Contains($"at epoch {epochs};", state.Trials[index].StoppingReason);
        }

        Assert.Equal([TrialHalt.None, TrialHalt.Pause, TrialHalt.Pause], state.Trials.Select(trial => trial.Halt));
        Assert.Equal([8 * epochs, 4 * epochs, 2 * epochs], state.Trials.Select(trial => trial.Rung));
    }

    [Fact]
    public void The_median_compares_batch_sizes_after_equal_epochs()
    {
        var state = Begin(SearchBatchSizes(new() { Type = "median" }, ["loss_g"], 1, 2, 4, 8, 16));
        foreach (var index in Enumerable.Range(0, 5))
        {
            state = ReportEpochs(state, index, 3, epoch => index - (10 * epoch));
        }

        Assert.Equal("rank 5 of 5 at epoch 3, worse than the median", state.Trials[4].StoppingReason);
    }

    [Theory]
    [InlineData("epochs", 6)]
    [InlineData("steps", 3)]
    public void Searched_lengths_are_first_compared_after_a_ninth_of_the_shortest(string path, int minSteps)
    {
        var spec = CreateSpec(new() { Type = "asha" }, "loss_g");
        spec.Trial.ClearSteps();
        spec.Trial.Loader = new() { Examples = 32, BatchSize = 16 };
        spec.Trial.ClearBatchSize();
        spec.Parameters[path] = new() { Values = { Value.ForNumber(27), Value.ForNumber(81) } };
        var state = Begin(ResolvedSpec.Of(spec).Complete);
        Assert.Equal(minSteps, TrialScores.BuildCurves(state).MinSteps);
        Assert.All(state.Trials, trial => Assert.True(StepScale.For(state.Spec!, trial).IsSame));
    }

    [Fact]
    public void Thinning_keeps_the_values_at_the_epochs_of_the_rungs()
    {
        var state = Begin(SearchBatchSizes(new() { Type = "asha", MinSteps = 17 }, ["loss_g"], 1, 16));
        var all = Enumerable.Range(1, 864).Select(step => Validate(step, step)).ToList();
        var values = Specs.Follow(state.Spec!, state.Trials[0], all);
        Assert.InRange(values.Count, 100, 250);
        Assert.Superset(new HashSet<int> { 17 * 16, 51 * 16 }, values.Select(one => one.Step).ToHashSet());
    }

    [Fact]
    public void A_value_from_before_the_last_checkpoint_gets_a_warning()
    {
        var begun = Begin(rule: null, ["loss_g"]);
        CheckpointEntry[] proposals = [Validate(800, 1), Validate(900, 1) with { Metrics = new() { ["other"] = 1 } }];
        Assert.Mentions(Warn(TrialPhase.Succeeded, proposals)!, "step 800", "step 900", "loss_g");
        Assert.Null(Warn(TrialPhase.Running, proposals));
        Assert.Null(Warn(TrialPhase.Succeeded, [Validate(800, 1), Validate(900, 2)]));

        string? Warn(TrialPhase phase, CheckpointEntry[] entries) =>
            MissingGoal.WarnOfEarlierValue(begun.Spec!, Report(begun, 0, phase, entries).Trials[0]);
    }

    [Fact]
    public void After_an_edit_the_new_code_has_the_best_checkpoint_and_the_old_best_one_stays()
    {
        var state = Report(Begin(rule: null, ["loss_g"]), 0, TrialPhase.Running, Validate(100, 2), Validate(200, 1));
        state = state.With([state.Trials[0] with { Changes = [new(200, "old/0")] }]);
        Assert.Equal(200, FindBestStep());

        state = Report(state, 0, TrialPhase.Running, [.. Enumerable.Range(3, 4).Select(k => Validate(100 * k, k))]);
        Assert.Equal([200, 300, 500, 600], state.Trials[0].Checkpoints.Select(checkpoint => checkpoint.Step));
        Assert.Equal(300, FindBestStep());

        int FindBestStep()
        {
            using var results = new TrainedFolder();
            var view = new SweepView("s", new(TimeProvider.System, NullLogger.Instance), results.Options);
            var trial = state.Trials[0];
            var kept = trial.Checkpoints.Select(entry => view.CreateCheckpoint(state, trial, entry));
            return CheckpointAddress.FindBest(kept, state.Spec!.Goal[0])!.Step;
        }
    }

    [Fact]
    public void The_median_leaves_out_trials_that_had_not_validated_yet()
    {
        var state = Begin(new() { Type = "median" }, ["loss_g"], trials: 10);
        foreach (var index in Enumerable.Range(0, 9))
        {
            state = Report(state, index, TrialPhase.Running, Validate(index < 4 ? 110 : 400, 1), Validate(410, 1));
        }

        Assert.Equal(TrialHalt.Stop, Report(state, 9, TrialPhase.Running, Validate(120, 2)).Trials[9].Halt);
    }

    [Fact]
    public void A_checkpoint_without_the_goal_is_no_value_and_replaces_no_best_one()
    {
        var state = Begin(new() { Type = "median" }, ["loss_g"]);
        var plain = Enumerable.Range(4, 3).Select(hundreds => Validate(100 * hundreds, 0) with { Metrics = [] });
        state = Report(state, 0, TrialPhase.Running, [Validate(110, 1), Validate(220, 2), .. plain]);
        Assert.Equal([110, 220], state.Trials[0].Values.Select(values => values.Step));
        Assert.Equal(2, TrialResult.FindValue(state, state.Trials[0]));
        Assert.Equal([110, 500, 600], state.Trials[0].Checkpoints.Select(checkpoint => checkpoint.Step));
    }

    [Fact]
    public void Thousands_of_validations_leave_few_values_but_those_that_the_rules_need()
    {
        var spec = CreateSpec(new() { Type = "asha", MinSteps = 1001 }, "loss_g");
        var all = Enumerable.Range(1, 5000).Select(epoch => Validate(2 * epoch, Math.Abs((2 * epoch) - 7006)));
        var trial = new TrialRecord
        {
            Index = 0,
            Parameters = new(),
            Resolved = spec.Trial,
            LastCheckedStep = TrialRecord.NeverCheck,
            Report = TrialReport.None with { ValidationMetrics = ["loss_g"] },
        };
        var values = Specs.Follow(spec, trial, all);

        Assert.InRange(values.Count, 100, 250);
        Assert.Superset(
            new HashSet<int> { 1002, 3004, 7006, 9010, 10_000 },
            values.Select(one => one.Step).ToHashSet()
        );
    }

    [Fact]
    public void A_wrong_goal_fails_the_search_at_its_first_trial()
    {
        var state = Fail(Begin(rule: null, ["loss_g"], trials: 1), 0);
        Assert.Equal((SweepPhase.Failed, 1), (state.Phase, state.Trials.Count));
        Assert.Equal(SweepPhase.Running, SweepPlan.Next(SweepControl.Resume(state, index: null)).Phase);
    }

    [Fact]
    public void Only_its_trial_fails_if_other_settings_report_the_goal()
    {
        var state = Report(Begin(rule: null, ["loss_g"], trials: 1), 0, TrialPhase.Succeeded, Validate(900, 1));
        state = Fail(state, 1);
        Assert.Equal((SweepPhase.Running, 3), (state.Phase, state.Trials.Count));
    }

    [Theory]
    [InlineData("val/acc", "val/acc")]
    [InlineData("step", "metrics.step")]
    [InlineData("metrics.step", "metrics.metrics.step")]
    public void No_metric_takes_another_column_of_the_history(string metric, string column) =>
        Assert.Equal(column, HistoryTable.NameColumn(metric));

    private static SweepSpec CreateSpec(EarlyTerminate? rule, params string[] goals) =>
        ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "loop",
                    Method = "random",
                    Goal = { goals.Select(name => new Metric { Name = name, Direction = "minimize" }) },
                    Parameters =
                    {
                        ["arguments.lr"] = new ParameterSpec
                        {
                            Distribution = "log_uniform",
                            Min = 0.1,
                            Max = 10,
                        },
                    },
                    Limits = new() { MaxTrials = 20, MaxFailed = 10 },
                    EarlyTerminate = rule,
                    Trial = new()
                    {
                        Module = $"train.py:main@sha256:{new string('a', 64)}",
                        Steps = 900,
                        Checkpoint = new() { Every = CheckpointSteps.Never },
                    },
                }
            )
            .Complete;

    /// <param name="trials">Number of trials that train at once.</param>
    private static CoordinatorState Begin(EarlyTerminate? rule, string[] goals, int trials = 3)
    {
        var spec = CreateSpec(rule, goals);
        spec.Limits.MaxConcurrent = trials;
        return Begin(spec);
    }

    private static CoordinatorState Begin(SweepSpec spec) =>
        SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));

    /// <summary>Returns a grid whose trials have 27 epochs of 32 examples.</summary>
    private static SweepSpec SearchBatchSizes(EarlyTerminate rule, string[] goals, params double[] sizes)
    {
        var spec = CreateSpec(rule, goals);
        spec.Method = "grid";
        spec.Limits = new() { MaxConcurrent = sizes.Length };
        spec.Parameters.Clear();
        spec.Parameters["arguments.size"] = new() { Values = { sizes.Select(Value.ForNumber) } };
        spec.Trial.ClearSteps();
        spec.Trial.ClearBatchSize();
        spec.Trial.Epochs = 27;
        spec.Trial.Loader = new()
        {
            Examples = 32,
            BatchSize = 4,
            Argument = "size",
        };
        return ResolvedSpec.Of(spec).Complete;
    }

    /// <summary>Reports a validation after each of the first epochs.</summary>
    private static CoordinatorState ReportEpochs(
        CoordinatorState state,
        int index,
        int epochs,
        Func<int, double> valueOf
    )
    {
        var trial = state.Trials[index].Resolved!;
        var proposals = Enumerable
            .Range(1, epochs)
            .Select(epoch => Validate(epoch * trial.Steps / trial.Epochs, valueOf(epoch)));
        return Report(state, index, TrialPhase.Running, [.. proposals]);
    }

    private static CheckpointEntry Validate(int step, double value) =>
        Specs.Checkpoint(step, value) with
        {
            Metrics = new() { ["loss_g"] = value, ["other"] = value },
        };

    private static CoordinatorState Fail(CoordinatorState state, int index) =>
        Apply(state, index, Specs.Report(TrialPhase.Failed) with { LacksGoal = true });

    private static CoordinatorState Report(
        CoordinatorState state,
        int index,
        TrialPhase phase,
        params CheckpointEntry[] proposals
    ) => Apply(state, index, Specs.Report(phase, state.Trials[index].Run, proposals));

    private static CoordinatorState Apply(CoordinatorState state, int index, TrialReport report) =>
        SweepPlan.Next(SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [index] = report }));
}
