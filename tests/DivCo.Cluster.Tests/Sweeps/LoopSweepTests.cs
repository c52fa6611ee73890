using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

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
            SweepSpecRules.Check(CreateSpec(new() { Type = "asha", Patience = 3 }, name)),
            IsAboutGoal
        );

        var spec = CreateSpec(rule: null, name);
        spec.Goal[0].ClearDirection();
        Assert.Mentions(Assert.Single(SweepSpecRules.Check(spec), IsAboutGoal).ToString(), name, "direction");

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
        Assert.Equal((TrialHalt.Pause, 100), (state.Trials[0].Halt, state.Trials[0].Rung));

        state = Report(state, 1, TrialPhase.Running, Validate(110, 1));
        state = Report(state, 1, TrialPhase.Stopped);
        state = Report(state, 0, TrialPhase.Stopped);
        state = Report(state, 2, TrialPhase.Running, Validate(130, 2));
        state = Report(state, 2, TrialPhase.Stopped);
        Assert.Equal(
            [TrialPhase.Paused, TrialPhase.Queued, TrialPhase.Paused],
            state.Trials.Take(3).Select(trial => trial.Phase)
        );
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
        Assert.Equal(2, CheckpointLedger.GetMetricValue(state.Trials[0], state.Spec!));
        Assert.Equal([110, 500, 600], state.Trials[0].Checkpoints.Select(checkpoint => checkpoint.Step));
    }

    [Fact]
    public void Thousands_of_validations_leave_few_values_but_those_that_the_rules_need()
    {
        var spec = CreateSpec(new() { Type = "asha", MinSteps = 1001 }, "loss_g");
        IReadOnlyList<StepValues> values = [];
        foreach (var step in Enumerable.Range(1, 5000).Select(epoch => 2 * epoch))
        {
            values = SweepPlan.MergeValues(spec, values, [Validate(step, Math.Abs(step - 7006))]);
        }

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
        SweepDefaults.Apply(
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
        );

    /// <param name="trials">Number of trials that train at once.</param>
    private static CoordinatorState Begin(EarlyTerminate? rule, string[] goals, int trials = 3)
    {
        var spec = CreateSpec(rule, goals);
        spec.Limits.MaxConcurrent = trials;
        return SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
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
