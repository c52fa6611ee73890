using DivCo.Api.V1;
using DivCo.Cli.Verification;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests.Verification;

public sealed class VerifyPlanTests
{
    private static SweepSpec Spec =>
        new()
        {
            Name = "mine",
            Resources = new Resources { Workers = WorkerCount.Between(2, 4) },
            Trial = new TrialSpec
            {
                Steps = 100,
                BatchSize = 8,
                Shards = new ShardsSpec { Data = 4 },
                Dataset = new DatasetSpec { Name = "modes" },
            },
        };

    [Fact]
    public void Each_count_is_run_then_the_largest_is_killed_and_the_least_resumed_on_the_largest()
    {
        var runs = VerifyPlan.PlanRuns([2, 1, 3], kill: true, processes: 2, steps: 7);
        Assert.Equal(["2", "1", "3", "3-killed", "1-to-3"], runs.Select(run => run.Name));
        Assert.Equal([false, false, false, true, false], runs.Select(run => run.Killed));
        Assert.Equal([false, false, false, false, true], runs.Select(run => run.Resumed));
        Assert.Equal([2, 1, 2, 2, 2], runs.Select(run => run.Last.Processes));
        Assert.Equal([2, 1], runs[2].Last.Devices);
        Assert.Equal(5, runs[3].Last.KillAtUpdate);
        Assert.Equal([4, 7], runs[4].Stages.Select(life => life.StopAfter));
        Assert.Mentions($"{runs[3]}", "3 workers", "2 processes", "killed", "update 5");
        Assert.Mentions($"{runs[4]}", "1 worker", "1 process", "step 4", "3 workers", "2 processes", "step 7");
    }

    [Fact]
    public void Settings_that_decide_the_weights_are_unchanged()
    {
        foreach (var run in VerifyPlan.PlanRuns([1, 3], kill: true, processes: 2, steps: 6))
        {
            var planned = VerifyPlan.SpecFor(Spec, run).Given;
            Assert.Equal(
                TrialHash.Of(ResolvedSpec.Of(Spec).Complete.Trial),
                TrialHash.Of(ResolvedSpec.Of(planned).Complete.Trial)
            );
            Assert.Equal(
                (1, 1, run.Last.Workers),
                (planned.Limits.MaxTrials, planned.Limits.MaxConcurrent, WorkerCount.FindAsked(planned.Resources))
            );
            Assert.Equal(run.Killed || run.Resumed ? 1 : run.Last.Workers, WorkerCount.FindLeast(planned.Resources));
            Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(planned)));
        }
    }

    [Fact]
    public void All_errors_are_reported_together()
    {
        Assert.Empty(VerifyPlan.FindErrors(Spec, [1, 2, 3], kill: true, processes: 2, steps: 3));
        var errors = VerifyPlan.FindErrors(Spec, [5, 6], kill: true, processes: 1, steps: 2);
        Assert.Equal(4, errors.Count);
        Assert.Mentions(errors[0], "--workers 5: resources.workers:", "5 workers", "4 shards");
        Assert.Mentions(errors[1], "--workers 6: resources.workers:", "6 workers", "4 shards");
        Assert.Mentions(errors[2], "trial.steps: 2");
        Assert.Mentions(errors[3], "--kill:", "2 processes");
        Assert.Mentions(
            Assert.Single(VerifyPlan.FindErrors(Spec, [1], kill: true, processes: 2, steps: 3)),
            "--kill:",
            "2 workers"
        );
    }

    [Fact]
    public void By_default_the_worker_counts_are_those_that_the_shards_allow() =>
        Assert.Equal([1, 2, 3], VerifyPlan.DefaultWorkerCounts(Spec));

    [Fact]
    public void No_run_is_longer_than_the_trial() =>
        Assert.Equal(
            (6, 100),
            (VerifyPlan.Steps(ResolvedSpec.Of(Spec), 6), VerifyPlan.Steps(ResolvedSpec.Of(Spec), 1000))
        );

    [Theory]
    [InlineData("aaaa", "")]
    [InlineData("abaa", "b")]
    [InlineData("baaa", "b")]
    [InlineData("abab", "bb")]
    [InlineData("abc", "bc")]
    public void Runs_that_differ_from_the_majority_are_found(string weights, string differing) =>
        Assert.Equal(
            differing,
            string.Concat(
                RunComparison
                    .FindDifferences([.. weights.Select(hash => Run(6, $"{hash}", "s"))])
                    .Select(run => run.WeightsSha256)
            )
        );

    [Fact]
    public void Runs_also_differ_by_state_or_step()
    {
        Assert.Single(RunComparison.FindDifferences([Run(6, "a", "s"), Run(6, "a", "t")]));
        Assert.Single(RunComparison.FindDifferences([Run(6, "a", "s"), Run(7, "a", "s")]));
    }

    private static VerifiedRun Run(int step, string weights, string state) =>
        new(VerifyPlan.PlanRuns([1], false, 1, 6)[0], step, weights, state, 1);
}
