using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Loop;

/// <summary>A trial with checkpoints at the steps 3, 6 and 9. Other settings under the same hash stand for a build that computes other bits.</summary>
public sealed class BuildCheckTests : IDisposable
{
    private static readonly TrainingConfig _config = TestTrials.Config(dataShards: 4, norm: Norm.Instance) with
    {
        Steps = 9,
        CheckpointEvery = 3,
        Negatives = 2,
    };

    private readonly TrainingFolder _trial = new();
    private (int From, int To)? _recomputed;

    public BuildCheckTests() => _trial.Run(_config, workers: 2);

    [Fact]
    public void The_same_arithmetic_is_proved_with_the_fewest_steps_that_are_left()
    {
        var last = _trial.Written[^1];
        Assert.Null(FindDoubt(last, _config));
        Assert.Null(_recomputed);

        Assert.Null(FindDoubt(OfOtherBuild(last, hasProofs: true), _config));
        Assert.Equal((6, 8), _recomputed);
        Assert.Null(FindDoubt(OfOtherBuild(last, hasProofs: false), _config));
        Assert.Equal((6, 9), _recomputed);

        File.AppendAllText(Path.Combine(_trial.Written[1].Path, CheckpointFolder.WeightsFile), "damage");
        Assert.Null(FindDoubt(OfOtherBuild(last, hasProofs: true), _config));
        Assert.Equal((0, 2), _recomputed);
        Assert.Null(FindDoubt(OfOtherBuild(last, hasProofs: false), _config));
        Assert.Equal((3, 9), _recomputed);
    }

    [Fact]
    public void Another_order_of_the_sum_or_another_optimizer_fails_and_makes_the_trial_inexact()
    {
        var last = _trial.Written[^1];
        var otherSum = _config with { DataShards = 2 };
        var otherAdam = _config with { Optimizer = _config.Optimizer with { Beta2 = 0.999001 } };
        foreach (var changed in (TrainingConfig[])[otherSum, otherAdam])
        {
            Assert.NotNull(FindDoubt(OfOtherBuild(last, hasProofs: true), changed));
            Assert.NotNull(FindDoubt(OfOtherBuild(last, hasProofs: false), changed));
        }

        using var replica = _trial.Replica(otherAdam);
        replica.Load(_trial.Checkpoints, last.Name, TrainingFolder.TrialHash, acceptsInexact: true, isUnproven: true);
        Assert.True(replica.IsInexact);
    }

    [Fact]
    public void A_resumed_trial_has_the_proofs_of_an_undisturbed_one()
    {
        using var resumed = new TrainingFolder();
        resumed.Run(_config, workers: 1, resumeFrom: _trial.Written[0].Path);

        Assert.Equal(2, _trial.Written[^1].Manifest.Proofs!.Count);
        Assert.Equal(_trial.Written[^1].Manifest.Proofs, resumed.Written[^1].Manifest.Proofs);
    }

    public void Dispose() => _trial.Dispose();

    private static WrittenCheckpoint OfOtherBuild(WrittenCheckpoint checkpoint, bool hasProofs) =>
        checkpoint with
        {
            Manifest = checkpoint.Manifest with
            {
                Build = "other",
                Proofs = hasProofs ? checkpoint.Manifest.Proofs : null,
            },
        };

    private string? FindDoubt(WrittenCheckpoint checkpoint, TrainingConfig config)
    {
        using var replica = _trial.Replica(config);
        var check = new BuildCheck(
            replica,
            _trial.Checkpoints,
            TrainingFolder.TrialHash,
            TestContext.Current.CancellationToken
        )
        {
            Recomputing = (from, to) => _recomputed = from < to ? (from, to) : _recomputed,
        };
        return check.FindDoubt(checkpoint);
    }
}
