using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class SearchEndTests
{
    private readonly SweepSpec _spec = Specs.Random(maxTrials: 20, maxConcurrent: 1);

    [Theory]
    [InlineData("minimize", 3, 3)]
    [InlineData("maximize", 6, 2)]
    public void A_sweep_succeeds_at_its_target(string goal, double target, int trials)
    {
        _spec.Goal[0].Direction = goal;
        _spec.Limits.Target = target;
        var state = Run(5, 7, 3, 1);
        Assert.Equal((SweepPhase.Succeeded, trials), (state.Phase, state.Trials.Count));
        Assert.Mentions(state.Reason, $"trial {trials - 1}", "limits.target");
    }

    [Fact]
    public void A_sweep_ends_without_a_better_result_and_continues_with_more_patience()
    {
        _spec.Limits.MaxStagnationTrials = 2;
        var state = Run(5, 6, 4, 4, 9, 1);
        Assert.Equal((SweepPhase.Succeeded, 5), (state.Phase, state.Trials.Count));
        Assert.Mentions(
            SweepExtension.Extend(state, null, moreTrials: 5).Refusal,
            "limits.max_stagnation_trials",
            "trial 2"
        );

        var extended = SweepExtension.Extend(state, null, moreTrials: 0, new Limits { MaxStagnationTrials = 3 }).State!;
        Assert.Equal(6, SweepPlan.Next(extended).Trials.Count);
    }

    [Fact]
    public void Trials_that_still_wait_for_a_device_do_not_start_after_the_target()
    {
        _spec.Limits.Target = 3;
        _spec.Limits.MaxConcurrent = 3;
        var state = SweepPlan.Next(SweepPlan.Create(_spec, DateTimeOffset.UnixEpoch));
        var reports = new Dictionary<int, TrialReport>
        {
            [0] = Specs.Report(TrialPhase.Succeeded, 1, Specs.Checkpoint(100, 2)),
            [1] = Specs.Report(TrialPhase.Running, 1),
        };
        state = SweepPlan.Next(SweepPlan.ApplyReports(state, reports));
        Assert.Equal([false, false, true], state.Trials.Select(trial => trial.Stop));
    }

    [Fact]
    public void The_best_settings_are_still_confirmed()
    {
        _spec.Limits.Target = 3;
        _spec.Confirm = true;
        var state = Run([4, 3, .. new double[8]]);
        Assert.Equal([null, null, 1, 0, 1, 0, 1, 0, 1, 0], state.Trials.Select(trial => trial.Repeats));
    }

    /// <summary>Runs the sweep to its end. Its trials succeed with these values.</summary>
    private CoordinatorState Run(params double[] values)
    {
        var state = SweepPlan.Next(SweepPlan.Create(_spec, DateTimeOffset.UnixEpoch));
        while (state.Live().Any())
        {
            var reports = state
                .Live()
                .ToDictionary(
                    trial => trial.Index,
                    trial => Specs.Report(TrialPhase.Succeeded, 1, Specs.Checkpoint(100, values[trial.Index]))
                );
            state = SweepPlan.Next(SweepPlan.ApplyReports(state, reports));
        }

        return state;
    }
}
