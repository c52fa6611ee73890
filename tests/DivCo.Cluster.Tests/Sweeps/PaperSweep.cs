using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Sweeps that make the product's real decisions but train nothing. A function supplies the metrics.</summary>
internal static class PaperSweep
{
    /// <summary>Runs a sweep to its end. In each turn, one live trial advances by 20 steps.</summary>
    /// <param name="value">Returns the metric of a trial at its checkpoints.</param>
    /// <param name="seed">Determines the order in which live trials advance.</param>
    public static CoordinatorState Run(SweepSpec spec, Func<TrialRecord, int, double> value, int seed = 0)
    {
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        for (var turn = 0; !state.Phase.HasEnded(); turn++)
        {
            Assert.InRange(turn, 0, 10_000);
            Assert.InRange(state.Live().Count(), 1, spec.Limits.MaxConcurrent);
            state = SweepPlan.Next(Report(state, turn, value, seed));
        }

        return state;
    }

    /// <summary>Runs a sweep to its end on a limited number of devices. Trials without a device wait.</summary>
    /// <param name="value">Returns the metric of a trial at its checkpoints.</param>
    /// <param name="checkpoints">Number of checkpoints that a trial writes between two reports to the coordinator.</param>
    /// <param name="fails">Returns whether this run of a trial fails immediately. Null if no run fails.</param>
    public static CoordinatorState RunOn(
        int devices,
        SweepSpec spec,
        Func<TrialRecord, int, double> value,
        int checkpoints = 1,
        Func<TrialRecord, bool>? fails = null
    )
    {
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        List<int> training = [];
        for (var turn = 0; !state.Phase.HasEnded(); turn++)
        {
            Assert.InRange(turn, 0, 10_000);
            training.RemoveAll(index => !state.Trials[index].Phase.IsLive());
            var waiting = state.Live().Select(trial => trial.Index).Except(training);
            training.AddRange(waiting.Take(devices - training.Count).ToList());
            var chosen = state.Trials[training[turn % training.Count]];
            state = fails?.Invoke(chosen) == true ? Fail(state, chosen) : Report(state, chosen, value, checkpoints);
            state = SweepPlan.Next(state);
        }

        return state;
    }

    /// <summary>Advances one of the live trials and adds its report to the state.</summary>
    public static CoordinatorState Report(
        CoordinatorState state,
        int turn,
        Func<TrialRecord, int, double> value,
        int seed = 0
    )
    {
        var live = state.Live().ToList();
        return Report(state, live[((turn * 7919) + (seed * turn)) % live.Count], value);
    }

    private static CoordinatorState Report(
        CoordinatorState state,
        TrialRecord chosen,
        Func<TrialRecord, int, double> value,
        int checkpoints = 1
    )
    {
        var steps = SweepPlan.GetLastStep(state.Spec!, chosen);
        var first = Math.Max(
            chosen.Step,
            DivCo.Sweeps.Settings.StartFields.GetFirstStep(SweepPlan.Resolve(state.Spec!, chosen))
        );
        var step = chosen.Stop ? first : Math.Min(steps, first + (20 * checkpoints));
        var phase =
            chosen.Stop ? TrialPhase.Stopped
            : step >= steps ? TrialPhase.Succeeded
            : TrialPhase.Running;
        var proposals = Enumerable
            .Range(1, checkpoints)
            .Select(number => first + (20 * number))
            .Where(at => at <= step)
            .Select(at => Specs.Checkpoint(at, value(chosen, chosen.Index)) with { WeightsSha256 = $"{chosen.Index}" });
        var report = Specs.Report(phase, chosen.Run, [.. proposals]) with { Step = step };
        return SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [chosen.Index] = report });
    }

    private static CoordinatorState Fail(CoordinatorState state, TrialRecord trial) =>
        SweepPlan.ApplyReports(
            state,
            new Dictionary<int, TrialReport> { [trial.Index] = Specs.Report(TrialPhase.Failed, trial.Run) }
        );
}
