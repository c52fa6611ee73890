using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Settings;

public sealed class LearningRateScheduleTests
{
    /// <summary>
    /// The expected rates come from the published training loops, whose lines reach 0 one epoch after the last. The first two loops count epochs
    /// from 1, and DRIT's counts from 0.
    /// </summary>
    [Theory]
    [InlineData("BicycleGAN", 100, 100, 100, 1)]
    [InlineData("BicycleGAN", 101, 100, 100, 0.990099)]
    [InlineData("BicycleGAN", 151, 100, 100, 0.495050)]
    [InlineData("BicycleGAN", 200, 100, 100, 0.009901)]
    [InlineData("BicycleGAN", 200, 200, 200, 1)]
    [InlineData("BicycleGAN", 201, 200, 200, 0.995025)]
    [InlineData("BicycleGAN", 301, 200, 200, 0.497512)]
    [InlineData("BicycleGAN", 400, 200, 200, 0.004975)]
    [InlineData("MSGAN", 201, 200, 200, 1)]
    [InlineData("MSGAN", 202, 200, 200, 0.995025)]
    [InlineData("MSGAN", 301, 200, 200, 0.502488)]
    [InlineData("MSGAN", 400, 200, 200, 0.009950)]
    [InlineData("DRIT", 600, 600, 600, 1)]
    [InlineData("DRIT", 601, 600, 600, 0.998336)]
    [InlineData("DRIT", 900, 600, 600, 0.500832)]
    [InlineData("DRIT", 1199, 600, 600, 0.003328)]
    public void The_published_factors(string code, int epoch, int from, int length, double factor) =>
        Assert.Equal(
            factor,
            new LearningRateSchedule(DecayCurve.Linear, from, from + length + 1).Factor(
                code == "MSGAN" ? epoch - 1 : epoch
            ),
            6
        );

    /// <summary>The factors are those of PyTorch's LinearLR, CosineAnnealingLR and ExponentialLR.</summary>
    [Theory]
    [InlineData("""{"schedule": "constant", "warmup": 4}""", 0.25, 0.5, 0.75, 1.0, 1.0)]
    [InlineData("""{"schedule": "linear"}""", 1.0, 0.8, 0.6, 0.4, 0.2)]
    [InlineData("""{"schedule": "linear", "decay_from": 3, "final_factor": 0.5}""", 1.0, 1.0, 1.0, 1.0, 0.75)]
    [InlineData("""{"schedule": "cosine", "warmup": 2}""", 0.5, 1.0, 1.0, 0.75, 0.25)]
    [InlineData("""{"schedule": "exponential", "final_factor": 0.03125}""", 1.0, 0.5, 0.25, 0.125, 0.0625)]
    public void A_schedule_is_the_same_for_all_networks_and_for_one(string fields, params double[] factors)
    {
        var common = Parse($$"""{"steps": 5, "optimizer": {{fields}} }""");
        var named = Parse($$"""{"steps": 5, "optimizers": {"D": {{fields}} } }""");
        Assert.Equal(factors, Enumerable.Range(0, 5).Select(common.GetOptimizer("G").Schedule.Factor), (x, y) =>
            Math.Abs(x - y) < 1e-12
        );
        Assert.Equal(common.GetOptimizer("G"), common.GetOptimizer("D"));
        Assert.Equal(common.GetOptimizer("D"), named.GetOptimizer("D"));
        Assert.Equal(LearningRateSchedule.Constant, named.GetOptimizer("G").Schedule);
    }

    [Theory]
    [InlineData("", 1e-4, 4e-5, 5.0)]
    [InlineData(""", "optimizer": {"lr": 0.5, "max_grad_norm": 0}""", 0.5, 0.5, null)]
    [InlineData(""", "optimizer": {"lr": 0.5}, "optimizers": {"D_content": {"lr": 0.1}}""", 0.5, 0.1, 5.0)]
    public void The_trial_comes_before_the_defaults_of_a_network(string fields, double rate, double own, double? clip)
    {
        var config = Parse($$"""{"task": "unpaired" {{fields}} }""");
        var content = config.GetOptimizer("D_content");
        Assert.Equal(
            (rate, own, clip),
            (config.GetOptimizer("E").LearningRate, content.LearningRate, content.MaxGradNorm)
        );
    }

    /// <summary>The source is meant to end at step 10, and the next stage begins at step 8.</summary>
    [Theory]
    [InlineData("""{"warmup": 2}""", """{"warmup": 2}""", 12, 1.0, 1.0)]
    [InlineData("{}", """{"warmup": 2}""", 10, 0.5, 1.0)]
    [InlineData("""{"schedule": "linear"}""", """{"schedule": "linear"}""", 10, 0.2, 0.1)]
    [InlineData("""{"schedule": "linear"}""", """{"schedule": "linear"}""", 12, 1.0, 0.75)]
    [InlineData("{}", """{"schedule": "linear", "decay_from": 3}""", 12, 1.0, 0.75)]
    [InlineData("""{"warmup": 2}""", """{"warmup": 2, "schedule": "linear"}""", 12, 0.5, 1.0, 1.0, 0.5)]
    [InlineData("""{"warmup": 2}""", """{"warmup": 2, "schedule": "linear", "decay_from": 8}""", 12, 1.0, 0.75)]
    public void A_later_stage_counts_on_only_if_its_schedule_would_have_been_the_same_so_far(
        string before,
        string now,
        int steps,
        params double[] factors
    )
    {
        var source = Parse($$"""{"steps": 10, "optimizer": {{before}} }""").Optimizer.Schedule;
        var schedule = Parse($$"""{"steps": {{steps}}, "optimizer": {{now}} }""")
            .Optimizer.Schedule.Continue(source, 8);
        Assert.Equal(factors, Enumerable.Range(8 - schedule.Start, factors.Length).Select(schedule.Factor), (x, y) =>
            Math.Abs(x - y) < 1e-12
        );
    }

    private static TrainingConfig Parse(string trial)
    {
        var spec = ResolvedSpec
            .Of(new SweepSpec { Name = "rates", Trial = TrialSpec.Parser.ParseJson(trial) })
            .Complete;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        return TrainingConfig.Parse(SweepDefaults.Resolve(spec, []));
    }
}
