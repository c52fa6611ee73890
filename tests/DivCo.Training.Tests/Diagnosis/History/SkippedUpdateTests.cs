using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.Diagnosis;

/// <summary>Built-in trials that meet a bad row in each epoch.</summary>
public sealed class SkippedUpdateTests
{
    [Fact]
    [Trait("speed", "slow")]
    public void A_step_whose_updates_are_skipped_changes_no_bit_and_the_training_goes_on()
    {
        using var folder = new TrainingFolder { Data = new OutlierImages(isInCondition: true) };
        folder.Run(OutlierImages.Config, workers: 1);

        AssertOnlyBadStepsChangeNothing(folder);
        Assert.Equal(4, folder.Written[^1].Metrics["skipped_updates"]);
        Assert.All(folder.Reports.SelectMany(report => report.Metrics), metric =>
            Assert.True(double.IsFinite(metric.Value), metric.Key)
        );
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Skips_leave_one_hash_for_any_workers_after_a_resume_and_after_a_transfer_within_a_step()
    {
        var config = OutlierImages.Config;
        var badStep = OutlierImages.BadSteps[0];
        using var trial = new ElasticTrial(config, new OutlierImages(isInCondition: true));

        // The new workers get the state between the two skipped updates.
        trial.Run(workers: 2, epoch: 1, abortAt: (2 * badStep) - 1, aborted: [0, 1]);
        var source = trial.Furthest([0, 1]);
        Assert.Equal((2 * badStep) - 1, trial.Replicas[source].Updates);
        trial.Send(source, [2, 3, 4]);
        Assert.All(trial.Run(workers: 3, epoch: 2, first: 2), Assert.Null);
        Assert.Equal(trial.Hashes[trial.Updates], trial.Replicas[2].Sha256());

        var checkpoint = trial.Folder.Written.First(written => written.Manifest.Step == badStep);
        using var resumed = new TrainingFolder { Data = trial.Folder.Data, IsMeasured = false };
        resumed.Run(config, workers: 2, resumeFrom: checkpoint.Path);
        Assert.Equal(trial.Folder.StateHash, resumed.StateHash);
    }

    /// <summary>The variance overflows in the batch norm, which then passes on a gradient of zero.</summary>
    [Fact]
    public void A_CPU_knows_each_skip_right_after_its_step() => _ = Ranks.Run(1, communicator =>
        {
            using var folder = new TrainingFolder { Data = new OutlierImages(isInCondition: false) };
            using var replica = folder.Replica(OutlierImages.Config);
            using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
            while (replica.Step < OutlierImages.BadSteps[0])
            {
                Assert.Empty(replica.KnownSkips.Recent);
                steps.Run(() => false, TestContext.Current.CancellationToken);
            }

            var skip = Assert.Single(replica.KnownSkips.Recent);
            Assert.Equal((replica.Step, "d", UpdateOutcome.BadBuffers), (skip.Step, skip.Update, skip.Outcome));
            return 0;
        });

    /// <summary>Compares the files of each checkpoint of <see cref="OutlierImages.Config"/> with those of the one before.</summary>
    internal static void AssertOnlyBadStepsChangeNothing(TrainingFolder folder)
    {
        var manifests = folder.Written.ConvertAll(checkpoint => checkpoint.Manifest);
        Assert.Equal(OutlierImages.Config.Steps, manifests.Count);
        foreach (var (before, after) in manifests.Zip(manifests.Skip(1)))
        {
            var isBad = OutlierImages.BadSteps.Contains(after.Step);
            Assert.All([CheckpointReader.WeightsFile, CheckpointReader.OptimizerFile], file =>
                Assert.Equal(isBad, before.Files[file].Sha256 == after.Files[file].Sha256)
            );
        }
    }
}
