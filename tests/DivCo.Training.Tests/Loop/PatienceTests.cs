using DivCo.Api.V1;
using DivCo.Engine.Diagnosis;

namespace DivCo.Training.Tests.Loop;

public sealed class PatienceTests
{
    /// <summary>The values are those of the steps 10, 20, 30 and so on. Infinity stands for a checkpoint without the metric.</summary>
    [Theory]
    [InlineData("minimize", 0, 0, new[] { 5.0, 4, 4, 4.5, 1 }, 40)]
    [InlineData("minimize", 0, 0, new[] { 5.0, 6, 4, 6, 3, 6 }, null)]
    [InlineData("maximize", 0, 0, new[] { 5.0, 4, 4, 9 }, 30)]
    [InlineData("minimize", 1, 0, new[] { 5.0, 4.5, 4, 1 }, 30)]
    [InlineData("minimize", 1, 0, new[] { 5.0, 4.5, 3.9, 3.5 }, null)]
    [InlineData("minimize", 0, 50, new[] { 5.0, 6, 6, 6, 6, 6 }, 50)]
    [InlineData("minimize", 0, 0, new[] { double.NaN, 5, double.NaN, double.NegativeInfinity }, 40)]
    [InlineData("minimize", 0, 0, new[] { double.NaN, double.NaN }, 20)]
    [InlineData("minimize", 0, 0, new[] { 5.0, double.PositiveInfinity, 6, double.PositiveInfinity, 6 }, 50)]
    public void A_trial_ends_after_two_checkpoints_without_a_better_value(
        string direction,
        double minDelta,
        int minSteps,
        double[] values,
        int? expected
    )
    {
        var rule = new EarlyTerminate
        {
            Patience = 2,
            MinDelta = minDelta,
            MinSteps = minSteps,
        };
        var patience = new Patience(rule, new Metric { Name = "x", Direction = direction });
        var plateau = Plateau.None;
        foreach (var (index, value) in values.Index().TakeWhile(_ => patience.FindEnd(plateau) is null))
        {
            var step = 10 * (index + 1);
            var metrics = new Dictionary<string, double> { [double.IsPositiveInfinity(value) ? "y" : "x"] = value };
            var mayRunOut = patience.MayRunOut(plateau, step);
            plateau = patience.Count(plateau, step, metrics);
            Assert.True(mayRunOut || patience.FindEnd(plateau) is null);
            Assert.Equal(plateau, patience.Count(plateau, step, metrics));
        }

        Assert.Equal(expected, patience.FindEnd(plateau) is null ? null : (int?)plateau.Step);
    }

    /// <summary>No later value beats the first one by the margin, so the third checkpoint is the last.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public void A_trial_ends_at_the_same_step_on_other_workers_and_from_any_checkpoint()
    {
        var config = TestTrials.Config(2) with { Steps = 20, CheckpointEvery = 2 };
        var rule = new EarlyTerminate { Patience = 2, MinDelta = 1000 };
        using var folder = new TrainingFolder { Patience = new(rule, new Metric { Name = "diversity" }) };
        var whole = folder.Run(config, workers: 2);
        Assert.Equal((6, false), (whole.Step, whole.Stopped));
        Assert.Mentions(whole.EarlyEnd!, "6", "diversity", "2", "early_terminate.patience", "2");

        // A checkpoint has the count from before its own metrics, so each run must add these.
        foreach (var kept in folder.Written.Skip(1))
        {
            using var other = new TrainingFolder { Patience = folder.Patience };
            Assert.True(other.Checkpoints.TryKeep(kept.Path, kept.Name));
            Assert.Equal(whole, other.Run(config, workers: 1, resumeFrom: kept.Name));
            Assert.Equal(folder.StateHash, other.StateHash);
        }
    }
}
