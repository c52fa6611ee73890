using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.Torch;

/// <summary>The running average of a generator's weights.</summary>
public sealed class RunningAverageTests
{
    private static readonly TrainingConfig _plain = TestTrials.Config(4) with { Steps = 4, CheckpointEvery = 1 };
    private static readonly TrainingConfig _averaged = _plain with
    {
        Optimizer = _plain.Optimizer with { EmaDecay = 0.3 },
    };

    [Fact]
    [Trait("speed", "slow")]
    public void It_averages_the_weights_after_each_step_and_does_not_change_the_training()
    {
        using var plain = new TrainingFolder { IsMeasured = false };
        _ = plain.Run(_plain, workers: 1);
        using var averaged = new TrainingFolder();
        _ = averaged.Run(_averaged, workers: 2);

        const string name = "generator.layer2.weight";
        var expected = Tensor(plain.Replica(_plain), name);
        for (var step = 1; step <= 4; step++)
        {
            var kept = Math.Min(0.3, (1.0 + step) / (10.0 + step));
            var weights = plain.Checkpoints.Load(plain.Written[step - 1].Name, TrainingFolder.TrialHash).Weights;
            expected =
            [
                .. expected.Zip(weights.Single(tensor => tensor.Name == name).Values.ToArray(), (old, value) =>
                    (kept * old) + ((1 - kept) * value)
                ),
            ];
        }

        var snapshot = averaged.Checkpoints.Load(averaged.Written[^1].Name, TrainingFolder.TrialHash);
        var last = plain.Checkpoints.Load(plain.Written[^1].Name, TrainingFolder.TrialHash);
        Assert.All(last.Weights, tensor =>
            Assert.Equal(
                tensor.Values.ToArray(),
                snapshot.Weights.Single(other => other.Name == tensor.Name).Values.ToArray()
            )
        );
        var generating = snapshot.AveragedWeights.Single(tensor => tensor.Name == name).Values.ToArray();
        Assert.All(expected.Zip(generating), pair => Assert.Equal(pair.First, pair.Second, 1e-6));
        Assert.NotEqual(last.AveragedWeights.Single(tensor => tensor.Name == name).Values.ToArray(), generating);
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Its_bits_are_the_same_for_any_number_of_workers_and_after_a_resume()
    {
        using var alone = new TrainingFolder { IsMeasured = false };
        _ = alone.Run(_averaged, workers: 1);
        using var resumed = new TrainingFolder { IsMeasured = false };
        _ = resumed.Run(_averaged with { Steps = 2 }, workers: 3);
        _ = resumed.Run(_averaged, workers: 2, resumeFrom: resumed.Written[^1].Name);
        Assert.Equal(alone.FileHash("weights.safetensors"), resumed.FileHash("weights.safetensors"));
        Assert.Equal(alone.StateHash, resumed.StateHash);
    }

    private static double[] Tensor(BuiltInReplica replica, string name)
    {
        using (replica)
        {
            var tensors = replica.EnsureState().Task.State.Single(group => group.Constants.ContainsKey(name));
            return [.. tensors.Constants[name].data<float>().ToArray().Select(value => (double)value)];
        }
    }
}
