using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Sweeps.Tests.Rules;

public sealed class CheckpointStepsTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(32)]
    public void Samples_take_less_than_a_tenth_of_all_passes(int batch)
    {
        var every = CheckpointSteps.Choose(
            new()
            {
                Trial = new() { BatchSize = batch, Steps = 100_000 },
            }
        );
        var sampling = 288.0;
        Assert.InRange(sampling / (sampling + (3.0 * batch * every)), 0.002, 0.1);
    }

    [Theory]
    [InlineData(50, 50)]
    [InlineData(2500, 1250)]
    [InlineData(10_000, 1000)]
    [InlineData(10_007, 10_007)]
    public void Each_evaluated_step_gets_a_checkpoint(int evaluated, int expected)
    {
        var spec = ResolvedSpec
            .Of(
                new()
                {
                    Trial = new()
                    {
                        Steps = 100_000,
                        Evaluation = new() { Every = evaluated },
                    },
                }
            )
            .Complete;
        Assert.Equal(expected, spec.Trial.Checkpoint.Every);
    }

    [Fact]
    public void The_samples_of_an_evaluation_at_every_checkpoint_count()
    {
        var trial = ResolvedSpec
            .Of(
                new()
                {
                    Trial = new()
                    {
                        Steps = 100_000,
                        Evaluation = new() { Samples = 10_000 },
                    },
                }
            )
            .Complete.Trial;
        Assert.InRange(trial.Checkpoint.Every, 1500, 5000);
        Assert.Equal(trial.Checkpoint.Every, trial.Evaluation.Every);
    }

    [Fact]
    public void A_loop_that_validates_gets_no_further_checkpoints_however_it_may_be_stopped()
    {
        var spec = new SweepSpec
        {
            Trial = new() { Module = "train.py:main", Steps = 2000 },
        };
        Assert.Equal(1000, CheckpointSteps.Choose(spec));
        Assert.True(CheckpointSteps.Choose(spec, validates: true) > 2000);

        spec.EarlyTerminate = new() { Patience = 3 };
        Assert.True(CheckpointSteps.Choose(spec, validates: true) > 2000);

        spec.EarlyTerminate = new();
        Assert.True(CheckpointSteps.Choose(spec, validates: true) > 2000);
    }

    [Theory]
    [InlineData(7, 1)]
    [InlineData(224, 22)]
    [InlineData(2000, 200)]
    [InlineData(100_000, 1000)]
    public void A_trial_gets_at_least_ten_checkpoints_if_they_are_measured_or_may_stop_it(int steps, int expected)
    {
        EarlyTerminate?[] rules = [null, new(), new() { Patience = 3 }];
        TrialSpec[] trials = [new() { Steps = steps }, new() { Steps = steps, Module = "train.py:main" }];
        var specs =
            from rule in rules
            from trial in trials
            where rule is not null || !trial.HasModule
            select new SweepSpec { EarlyTerminate = rule, Trial = trial };
        Assert.All(specs, spec => Assert.Equal(expected, CheckpointSteps.Choose(spec)));
    }

    [Fact]
    public void Epochs_count_with_their_steps()
    {
        var trial = new TrialSpec
        {
            Epochs = 2,
            BatchSize = 4,
            Loader = new() { Examples = 1000 },
        };
        Assert.Equal(50, CheckpointSteps.Choose(new() { Trial = trial }));
    }
}
