using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

/// <summary>What the commands say and choose when a user goes on with trained work.</summary>
public sealed class ContinuingTests
{
    [Theory]
    [InlineData("image_distance", 1)]
    [InlineData("loss_g", 0)]
    [InlineData("recent_loss", 0)]
    public void An_earlier_checkpoint_is_not_recommended_for_the_loss_of_one_batch(string metric, int expected)
    {
        Checkpoint[] kept = [CreateCheckpoint(step: 10, value: 0.5), CreateCheckpoint(step: 20, value: 0.8)];
        List<string> messages = [];
        BestCheckpoint.Mention(new() { Id = "s/0" }, kept, Minimize(metric), messages.Add);
        Assert.Equal(expected, messages.Count);

        Checkpoint CreateCheckpoint(int step, double value) =>
            new()
            {
                Name = $"step-{step}",
                Step = step,
                Metrics = { [metric] = value },
            };
    }

    [Theory]
    [InlineData("image_distance", 0)]
    [InlineData("x", 1)]
    public void Only_the_error_of_a_built_in_metric_ties_checkpoints(string metric, int expected)
    {
        Checkpoint[] kept =
        [
            new() { Name = "early", Metrics = { [metric] = 0.5, [$"{metric}_error"] = 9 } },
            new() { Name = "last", Metrics = { [metric] = 0.8 } },
        ];
        List<string> messages = [];
        BestCheckpoint.Mention(new() { Id = "s/0" }, kept, Minimize(metric), messages.Add);
        Assert.Equal(expected, messages.Count);
    }

    [Theory]
    [InlineData("loss_g", true, 1)]
    [InlineData("image_distance", true, 1)]
    [InlineData("accuracy", false, 0)]
    public void Only_a_loops_validation_recommends_an_earlier_checkpoint(string metric, bool isValidated, int expected)
    {
        Checkpoint[] kept =
        [
            new() { Name = "early", Metrics = { [metric] = 0.5, [$"{metric}_error"] = 9 } },
            new() { Name = "last", Metrics = { [metric] = 0.8 } },
        ];
        Trial trial = new() { Id = "s/0", ValidationMetrics = { isValidated ? metric : "other" } };
        var spec = new SweepSpec(Minimize(metric)) { Trial = new() { Module = "train.py:main" } };
        List<string> messages = [];
        BestCheckpoint.Mention(trial, kept, spec, messages.Add);
        Assert.Equal(expected, messages.Count);
    }

    [Fact]
    public void A_newer_sweep_of_the_same_name_is_mentioned()
    {
        var old = Create("old", new TrialSpec());
        var next = Create("next", new TrialSpec());
        old.Status.SubmittedAt = new() { Seconds = 1 };
        next.Status.SubmittedAt = new() { Seconds = 2 };

        Assert.Equal("next", BestCheckpoint.FindNewer(old, [old, next]));
        Assert.Null(BestCheckpoint.FindNewer(next, [old, next]));
        next.Spec.Name = "unrelated";
        Assert.Null(BestCheckpoint.FindNewer(old, [old, next]));
    }

    [Fact]
    public void Keeping_the_best_trials_spares_those_that_may_still_train()
    {
        (State State, int? Rank, bool HasCheckpoint)[] trials =
        [
            (State.Failed, null, true),
            (State.Succeeded, 1, false),
            (State.Succeeded, 3, true),
            (State.Succeeded, 2, true),
            (State.Running, 4, true),
            (State.Paused, 5, true),
            (State.Queued, 6, true),
            (State.Stopped, 7, true),
        ];
        var sweep = new Sweep { Status = new SweepStatus() };
        foreach (var (index, (state, rank, hasCheckpoint)) in trials.Index())
        {
            var trial = new Trial
            {
                Id = $"s/{index}",
                State = state,
                Checkpoint = hasCheckpoint ? new() : null,
            };
            sweep.Status.Trials.Add(rank is { } known ? new Trial(trial) { Rank = known } : trial);
        }

        Assert.Equal(["s/0", "s/2", "s/7"], DeleteCommand.SelectAllButBest(sweep, keep: 1).Select(trial => trial.Id));
    }

    private static Sweep Create(string id, TrialSpec trial) =>
        new()
        {
            Id = id,
            Spec = ResolvedSpec.Of(new SweepSpec { Name = "photos", Trial = trial }).Complete,
            Status = new SweepStatus { Best = $"{id}/0", Trials = { new Trial { State = State.Running } } },
        };

    private static SweepSpec Minimize(string metric) =>
        new()
        {
            Goal =
            {
                new Metric { Name = metric, Direction = "minimize" },
            },
        };
}
