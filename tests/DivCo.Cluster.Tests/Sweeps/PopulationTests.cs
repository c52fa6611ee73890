using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Population-based training must make the same decisions, however fast its members are and wherever they are interrupted.</summary>
public sealed class PopulationTests
{
    [Theory]
    [InlineData(5, 8, null)]
    [InlineData(10, 40, SweepSpecRules.LogicalOrder)]
    [InlineData(12, 17, null)]
    public void Every_schedule_gives_the_same_trials(int size, int trials, string? order)
    {
        var spec = CreateSpec(size, trials, order);
        var outcomes = Enumerable.Range(0, 40).Select(seed => Describe(Run(spec, seed))).Distinct();
        Assert.Single(outcomes);
    }

    [Fact]
    public void A_copy_starts_from_the_compared_checkpoint_of_the_best_and_replaces_the_worst()
    {
        var state = Run(CreateSpec(size: 5, trials: 8), seed: 1);
        var copies = state.Trials.Skip(5).ToList();
        Assert.Equal([20, 40, 60], copies.Select(copy => copy.Origin!.Step));
        Assert.All(copies, copy =>
        {
            var step = copy.Origin!.Step;
            var ranked = state
                .Trials.Where(trial => (trial.Origin?.Step ?? 0) < step && trial.Step >= step)
                .OrderBy(trial => Loss(trial, step))
                .ToList();
            Assert.Equal(5, ranked.Count);
            Assert.Equal($"{ranked[0].Index}@{step}", copy.Origin.StateSha256);
            Assert.Equal((step, TrialHalt.Stop), (ranked[^1].Step, ranked[^1].Halt));
        });
    }

    [Fact]
    public void Members_that_fail_are_replaced_at_the_next_comparison_in_any_schedule()
    {
        var spec = CreateSpec(size: 5, trials: 8);
        var states = Enumerable
            .Range(0, 20)
            .Select(seed => Run(spec, seed, fails: trial => trial is { Index: 1 or 3, Step: >= 20 }))
            .ToList();
        Assert.Single(states.Select(Describe).Distinct());
        Assert.Equal(5, states[0].Trials.Count(trial => trial.Phase == TrialPhase.Succeeded));
    }

    [Fact]
    public void If_all_members_fail_the_sweep_ends()
    {
        var spec = CreateSpec(size: 5, trials: 8);
        spec.Limits.MaxFailed = 100;
        var state = Run(spec, seed: 0, fails: _ => true);
        Assert.Equal((SweepPhase.Failed, 5), (state.Phase, state.Trials.Count));
    }

    [Fact]
    public void Nobody_waits_for_a_member_that_a_user_stopped_and_it_catches_up_later()
    {
        var state = SweepPlan.Next(SweepPlan.Create(CreateSpec(size: 5, trials: 8), DateTimeOffset.UnixEpoch));
        state = Finish(SweepControl.StopTrial(state, 2), new Random(0));
        Assert.Equal((SweepPhase.Stopped, 4), (state.Phase, CountSucceeded(state)));

        state = Finish(SweepControl.Resume(state, index: null), new Random(0));
        Assert.Equal((SweepPhase.Succeeded, 5), (state.Phase, CountSucceeded(state)));

        static int CountSucceeded(CoordinatorState state) =>
            state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded);
    }

    [Fact]
    public void A_member_that_a_user_resumes_trains_to_its_end()
    {
        var state = SweepPlan.Next(SweepPlan.Create(CreateSpec(size: 5, trials: 8), DateTimeOffset.UnixEpoch));
        state = SweepPlan.Next(Advance(state, state.Trials[0], steps: 100));
        Assert.Equal((TrialPhase.Paused, 20), (state.Trials[0].Phase, state.Trials[0].Step));

        state = SweepControl.Resume(state, index: 0);
        Assert.Null(SweepPlan.CreateOrder(state, state.Trials[0]).PauseStep);
    }

    [Fact]
    public void A_sweep_cannot_become_a_population_later()
    {
        var state = SweepPlan.Next(SweepPlan.Create(Specs.Random(maxTrials: 8), DateTimeOffset.UnixEpoch));
        var violation = Assert.Single(SweepExtension.Check(state, CreateSpec(size: 5, trials: 8)));
        Assert.Mentions(violation.ToString(), "method", "random", "pbt");
    }

    private static SweepSpec CreateSpec(int size, int trials, string? order = null)
    {
        var spec = Specs.Random(trials, size);
        spec.Method = "pbt";
        spec.EarlyTerminate = new EarlyTerminate { MinSteps = 20 };
        if (order is not null)
        {
            spec.Order = order;
        }

        spec = SweepDefaults.Apply(spec);
        Assert.Empty(SweepSpecRules.Check(spec));
        return spec;
    }

    private static CoordinatorState Run(SweepSpec spec, int seed, Func<TrialRecord, bool>? fails = null)
    {
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        var random = new Random(seed);

        // Resuming a sweep retries its failed trials, so only sweeps without failures are stopped on the way.
        for (var turn = random.Next(40); turn > 0 && fails is null; turn--)
        {
            state = AdvanceAny(state, random);
            if (turn == 1)
            {
                state = SweepControl.Resume(Finish(SweepControl.Stop(state, index: null), random), index: null);
            }
        }

        return Finish(state, random, fails);
    }

    private static CoordinatorState Finish(CoordinatorState state, Random random, Func<TrialRecord, bool>? fails = null)
    {
        for (var turn = 0; !state.Phase.HasEnded(); turn++)
        {
            Assert.InRange(turn, 0, 10_000);
            state = AdvanceAny(state, random, fails);
        }

        return state;
    }

    /// <summary>Lets some of the live trials report, and makes the next decisions.</summary>
    private static CoordinatorState AdvanceAny(
        CoordinatorState state,
        Random random,
        Func<TrialRecord, bool>? fails = null
    )
    {
        foreach (var trial in state.Live().Where(_ => random.Next(3) == 0).ToList())
        {
            var failed = new Dictionary<int, TrialReport>
            {
                [trial.Index] = Specs.Report(TrialPhase.Failed, trial.Run) with { Step = trial.Step },
            };
            state =
                fails?.Invoke(trial) == true
                    ? SweepPlan.ApplyReports(state, failed)
                    : Advance(state, trial, random.Next(1, 45));
        }

        return SweepPlan.Next(state);
    }

    /// <summary>Trains up to this many steps, as the trial's order says. The last of them gets a checkpoint, as if the trial was interrupted there.</summary>
    private static CoordinatorState Advance(CoordinatorState state, TrialRecord trial, int steps)
    {
        var order = SweepPlan.CreateOrder(state, trial);
        var first = Math.Max(trial.Step, StartFields.GetFirstStep(order.Trial));
        var end = order.PauseStep ?? order.Trial.Steps;
        var last = Math.Min(first + steps, end);
        var checkpoints =
            from step in Enumerable.Range(first + 1, last - first)
            where step == last || step % order.Trial.Checkpoint.Every == 0
            select Specs.Checkpoint(step, Loss(trial, step), (uint)trial.Run) with
            {
                StateSha256 = $"{trial.Index}@{step}",
            };
        var phase = last == end || order.Stop ? TrialPhase.Stopped : TrialPhase.Running;
        var report = Specs.Report(
            last == order.Trial.Steps ? TrialPhase.Succeeded : phase,
            trial.Run,
            [.. checkpoints]
        );
        return SweepPlan.ApplyReports(
            state,
            new Dictionary<int, TrialReport> { [trial.Index] = report with { Step = last } }
        );
    }

    /// <summary>Returns a loss by which the order of the trials changes at every step.</summary>
    private static double Loss(TrialRecord trial, int step) =>
        Math.Sin(step * (1 + trial.Parameters.Fields["lambda_contra"].NumberValue) + trial.Index);

    private static string Describe(CoordinatorState state) =>
        string.Join(
            '\n',
            state.Trials.Select(trial =>
                $"{trial.Phase} at {trial.Step}: {trial.Parameters} from {trial.Origin?.StateSha256}; {trial.SearchReason}"
            )
        );
}
