using DivCo.Training.Settings;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Trials with different precisions in one process, which has only one switch for TF32.</summary>
public sealed class MixedPrecisionTests : NullGpuTest
{
    [Fact]
    public async Task A_trial_in_float32_replays_its_steps_while_another_GPU_launches_in_tf32()
    {
        var config = TestTrials.Config() with { Precision = Precision.Float32, Steps = 10, CheckpointEvery = 10 };
        var cancel = TestContext.Current.CancellationToken;
        using ManualResetEventSlim hasTurn = new(),
            hasTrained = new();
        using var folder = new TrainingFolder { DeviceOf = _ => Gpu(1) };
        Task<bool>? other = null;
        folder.Run(config, workers: 1, stop: BeforeStep);
        Assert.True(await other!);

        bool BeforeStep()
        {
            if (folder.Reports.Count >= 4 && other is null)
            {
                other = Task.Run(() => Gpu(2).Evaluate(HoldTurn), cancel);
                Assert.True(hasTurn.Wait(TimeSpan.FromMinutes(1), cancel));
            }

            if (folder.Reports.Count >= 7)
            {
                hasTrained.Set();
            }

            return false;
        }

        bool HoldTurn()
        {
            hasTurn.Set();
            return hasTrained.Wait(TimeSpan.FromMinutes(1), cancel);
        }
    }
}
