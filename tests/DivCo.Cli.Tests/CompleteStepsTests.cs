using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Formats;

namespace DivCo.Cli.Tests;

/// <summary>Tests which steps a callback gets while a trial reports every 10 steps, and measures every 25.</summary>
public sealed class CompleteStepsTests
{
    private readonly TrialSpec _trial = new()
    {
        Steps = 100,
        Checkpoint = new() { Every = 25 },
    };
    private readonly List<MetricsReport> _lines = [];
    private readonly List<Checkpoint> _checkpoints = [];
    private readonly List<int> _pictures = [];

    [Fact]
    public void The_first_losses_wait_for_the_metrics_of_the_start()
    {
        Report(10);
        _pictures.Add(0);
        Assert.Empty(Take());

        _lines.Add(new() { Step = 0, Metrics = { ["error"] = 1 } });
        Report(20);
        Assert.Equal(["0: error", "10: loss"], Take());
    }

    [Fact]
    public void Later_losses_wait_for_a_checkpoint_which_joins_those_of_its_step()
    {
        Report(10, 20, 30, 40, 50, 60, 70);
        _checkpoints.Add(new() { Step = 37 }); // for recovery
        Assert.Equal(["20: loss"], Take(afterStep: 10));

        Measure(25, "error");
        Assert.Equal(["25: error", "30: loss", "40: loss"], Take(afterStep: 20));

        Measure(50, "error");
        Assert.Equal(["50: error loss", "60: loss"], Take(afterStep: 40));
    }

    [Fact]
    public void A_checkpoint_waits_for_its_evaluation()
    {
        _trial.Evaluation = new() { Every = 25 };
        Report(10, 20, 30, 40);
        Measure(25, "error");
        Assert.Empty(Take(afterStep: 20));

        Measure(25, MetricNames.Density);
        Assert.Equal([$"25: {MetricNames.Density} error", "30: loss"], Take(afterStep: 20));
    }

    [Theory]
    [InlineData(State.Paused, 1)]
    [InlineData(State.Failed, 1)]
    [InlineData(State.Stopping, 0)]
    [InlineData(State.Interrupted, 0)]
    public void The_newest_step_only_comes_once_the_trial_has_halted(State state, int count)
    {
        Report(10, 20);
        Assert.Equal(count, Take(afterStep: 10, state).Count);
    }

    [Fact]
    public void Steps_that_are_trained_again_are_not_repeated()
    {
        Report(10, 20, 30);
        Measure(25, "error");
        Assert.Empty(Take(afterStep: 40, State.Stopped));
    }

    private void Report(params int[] steps) =>
        _lines.AddRange(steps.Select(step => new MetricsReport { Step = step, Metrics = { ["loss"] = 1 } }));

    private void Measure(int step, string metric)
    {
        _lines.Add(new() { Step = step, Metrics = { [metric] = 1 } });
        _checkpoints.Add(new() { Step = step, Metrics = { [metric] = 1 } });
    }

    private List<string> Take(int afterStep = CompleteSteps.None, State state = State.Running) =>
        CompleteSteps
            .Take(_trial, state, _checkpoints, _lines, _pictures, afterStep)
            .ConvertAll(one => $"{one.Step}: {string.Join(' ', one.Metrics.Keys.Order(StringComparer.Ordinal))}");
}
