using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A trial counts with its best regular measurement, and keeps that checkpoint, whatever interrupts it.</summary>
public sealed class BestModelTests
{
    [Theory]
    [InlineData(null)]
    [InlineData("asha")]
    [InlineData("median")]
    public void Ranks_and_best_steps_equal_an_oracle_through_stops_pauses_kills_and_extensions(string? rule)
    {
        for (var seed = 0; seed < 30; seed++)
        {
            var disturbed = new DisturbedSweep(seed, rule, isDisturbed: true);
            disturbed.Run(() => AssertOracle(disturbed));
            if (rule is null)
            {
                var calm = new DisturbedSweep(seed, rule, isDisturbed: false);
                calm.Run(() => { });
                Assert.Equal(ListResults(calm.State), ListResults(disturbed.State));
                Assert.Equal(ListKeptSteps(calm.State), ListKeptSteps(disturbed.State));
            }
        }
    }

    [Fact]
    public void A_trial_that_has_got_worse_beats_one_that_never_was_as_good()
    {
        var state = Finish(Begin(), [0.9, 0.1, 0.8], [0.9, 0.6, 0.62]);
        Assert.Equal([(0, 20, 0.1), (1, 20, 0.6)], ListResults(state));
    }

    [Fact]
    public void A_later_NaN_takes_nothing_away_and_a_deleted_trial_keeps_its_value()
    {
        var state = SweepControl.MarkDeleted(Finish(Begin(), [0.9, 0.1, 0.8], [0.5, 0.6, double.NaN]), [0]);
        Assert.Equal([(1, 10, 0.5)], ListResults(state));
        Assert.Equal(0.1, TrialResult.FindValue(state, state.Trials[0]));
        Assert.Equal(1, TrialRanking.FindBest(state)!.Index);
    }

    [Theory]
    [InlineData("a stored sweep")]
    [InlineData("a loss")]
    [InlineData("several goals")]
    [InlineData("keep_best: 0")]
    public void Some_trials_count_with_their_end(string kind)
    {
        var state = Begin(spec =>
        {
            spec.Goal[0].Name = kind == "a loss" ? "loss_g" : spec.Goal[0].Name;
            spec.Goal.Add(kind == "several goals" ? [new Metric { Name = "loss_g", Direction = "minimize" }] : []);
            spec.Trial.Checkpoint.KeepBest = kind == "keep_best: 0" ? 0 : 1;
        });
        state = Finish(state with { RanksByBest = kind != "a stored sweep" }, [0.9, 0.1, 0.8], [0.9, 0.6, 0.62]);
        Assert.Equal([(1, null, 0.62), (0, null, 0.8)], ListResults(state));
    }

    /// <summary>The whole rule, without any of the product's functions.</summary>
    private static void AssertOracle(DisturbedSweep sweep)
    {
        var trials = sweep.State.Trials.Where(trial => ListValues(trial).Count > 0).ToList();
        var unfinished = trials.FindAll(trial => Group(trial) == 1000);
        var training = unfinished.Exists(one => one.Phase.IsLive())
            ? unfinished.FindAll(one => one.Phase.IsLive())
            : unfinished;
        var shared = training.Select(trial => ListValues(trial)[^1].Step).DefaultIfEmpty().Min();
        var expected =
            from trial in trials
            let best = FindBest(trial, upTo: Group(trial) < 1000 ? Group(trial) : int.MaxValue)
            orderby Group(trial) descending, Group(trial) == 1000 ? FindBest(trial, shared).Value : best.Value
            select (trial.Index, (int?)best.Step, best.Value);

        Assert.Equal(expected, ListResults(sweep.State));
        Assert.All(expected, one =>
            Assert.Contains(sweep.State.Trials[one.Index].Checkpoints, kept => kept.Step == one.Item2)
        );

        List<(int Step, double Value)> ListValues(TrialRecord trial) =>
            [.. sweep.ListMeasured(trial).Where(one => one.Step % DisturbedSweep.Every == 0 || one.Step == trial.Step)];

        (int Step, double Value) FindBest(TrialRecord trial, int upTo) =>
            ListValues(trial)
                .Where((one, at) => at == 0 || ListValues(trial)[at - 1].Step < upTo)
                .MinBy(one => one.Value);

        static int Group(TrialRecord trial) =>
            trial switch
            {
                { Phase: TrialPhase.Succeeded } => 3000,
                { Halt: TrialHalt.Time } => 2000,
                { Halt: TrialHalt.Pause } => trial.Rung,
                { Halt: TrialHalt.Stop } => trial.LastCheckedStep,
                _ => 1000,
            };
    }

    private static List<(int Index, int? BestStep, double Value)> ListResults(CoordinatorState state) =>
        [
            .. from trial in TrialRanking.Create(state).Trials
            select (trial.Index, TrialResult.FindBestStep(state, trial), TrialResult.FindValue(state, trial)!.Value),
        ];

    private static IEnumerable<(int Trial, int Step)> ListKeptSteps(CoordinatorState state) =>
        state.Trials.SelectMany(trial => trial.Checkpoints, (trial, kept) => (trial.Index, kept.Step));

    private static CoordinatorState Begin(Action<SweepSpec>? change = null)
    {
        var spec = Specs.Random(maxTrials: 2);
        spec.Goal[0].Name = "image_distance";
        spec.Trial.Steps = 30;
        change?.Invoke(spec);
        return SweepPlan.Next(SweepPlan.Create(ResolvedSpec.Of(spec).Complete, DateTimeOffset.UnixEpoch));
    }

    private static CoordinatorState Finish(CoordinatorState state, params double[][] curves)
    {
        var reports = curves.Select(curve => Specs.Report(TrialPhase.Succeeded, run: 1, [.. curve.Select(Measure)]));
        return SweepPlan.ApplyReports(state, reports.Index().ToDictionary());

        static CheckpointEntry Measure(double value, int at) =>
            Specs.Checkpoint(10 * (at + 1), value) with
            {
                Metrics = new() { ["loss_g"] = value, ["image_distance"] = value },
            };
    }
}
