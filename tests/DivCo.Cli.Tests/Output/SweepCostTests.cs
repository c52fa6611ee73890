using DivCo.Cli.Output;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cli.Tests.Output;

public sealed class SweepCostTests
{
    private static readonly TrialCost _cost = new(2, "a step takes 2 s");

    [Fact]
    public void Trials_take_whole_rounds_on_the_devices()
    {
        // A step takes 2 s on one device, so a trial of 100 steps takes 100 s on two devices. 7 devices run 3 such trials at once, so 10 trials take
        // 4 rounds.
        var cost = SweepCost.Estimate(Spec(10, concurrent: 8, workers: 2), devices: 7, _cost);
        Assert.Equal(
            (10, 3, 6, 1.0, 400.0),
            (cost.Trials, cost.MaxConcurrent, cost.Devices, cost.Share, cost.Wall.TotalSeconds)
        );
        Assert.Equal(10 * 100 * 2 / 3600.0, cost.DeviceTime.TotalHours, 1e-9);
        Assert.Mentions(Assert.Single(cost.Explanations), "step", "2 s");
    }

    [Fact]
    public void Early_stopping_and_time_limits_reduce_the_cost_and_are_named()
    {
        var spec = Spec(60, concurrent: 10, workers: 1);
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "asha",
            MinSteps = 10,
            Eta = 3,
        };

        // All trials make 10 steps. One in 10 is a control trial and runs to the end. Of the
        // others, a third continue to step 30, a ninth to step 90, and a 27th to the end.
        var share = (10 + (20 * (0.1 + (0.9 / 3))) + (60 * (0.1 + (0.9 / 9))) + (10 * (0.1 + (0.9 / 27)))) / 100;
        var cost = SweepCost.Estimate(spec, devices: 16, _cost);
        Assert.Equal(share, cost.Share, 1e-9);
        Assert.Equal(60 * share * 200 / 10, cost.Wall.TotalSeconds, 1e-3);
        Assert.Mentions(cost.Explanations[1], "one in 3", "10, 30, 90");

        spec.Limits.MaxHours = 0.05;
        cost = SweepCost.Estimate(spec, devices: 16, _cost);
        Assert.Equal(180, cost.Wall.TotalSeconds, 1e-6);
        Assert.Mentions(cost.Explanations[2], "limits.max_hours", "0.05 h");
    }

    private static SweepSpec Spec(int trials, int concurrent, int workers) =>
        SweepDefaults.Apply(
            new SweepSpec
            {
                Name = "cost",
                Parameters =
                {
                    ["lambda_contra"] = new ParameterSpec
                    {
                        Distribution = "uniform",
                        Min = 0,
                        Max = 1,
                    },
                },
                Limits = new Limits { MaxTrials = trials, MaxConcurrent = concurrent },
                Resources = new Resources { Workers = WorkerCount.Exactly(workers) },
                Trial = new TrialSpec
                {
                    Steps = 100,
                    Checkpoint = new CheckpointSpec { Every = 10 },
                },
            }
        );
}
