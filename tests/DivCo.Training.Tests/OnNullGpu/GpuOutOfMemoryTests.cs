using System.Runtime.InteropServices;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests that nothing is kept that a GPU computes after an allocation has failed, even if somebody has caught the error.</summary>
public sealed class GpuOutOfMemoryTests : NullGpuTest
{
    [Fact]
    public void A_GPU_that_runs_short_before_a_replay_saves_the_step_before()
    {
        var trial = GpuTrial.Create("norms");
        var config = trial.Config with { ReportEvery = 2 };
        using var undisturbed = new TrainingFolder();
        using var reference = new BuiltInReplica(config, trial.Data, Gpu(1));
        Ranks.Run(1, alone => Train(undisturbed.Rank(reference, alone) with { EndsAfter = 3 }));

        using var folder = new TrainingFolder();
        using var replica = new BuiltInReplica(config, trial.Data, Gpu(0));
        Assert.Throws<GpuOutOfMemoryException>(() =>
            Ranks.Run(1, alone =>
                Train(folder.Rank(replica, alone) with { StopRequested = () => RunShortAt(replica, reference.Updates) })
            )
        );
        Assert.Equal(reference.Updates, replica.Updates);
        AssertSavesThirdStep(replica, folder, undisturbed.Written[^1].Manifest);
    }

    /// <summary>A replay has no middle, so this test runs ordinary steps.</summary>
    [Theory]
    [InlineData("norms", 1)]
    public void A_GPU_that_runs_short_in_a_step_saves_the_step_before(string name, int update)
    {
        var trial = GpuTrial.Create(name);
        using var undisturbed = new TrainingFolder();
        using var reference = new BuiltInReplica(trial.Config, trial.Data, Gpu(1));
        RunOrdinarySteps(reference, undisturbed, count: 3, () => false);

        using var folder = new TrainingFolder();
        using var replica = new BuiltInReplica(trial.Config, trial.Data, Gpu(0));
        var shortAt = reference.Updates + update;
        Assert.Throws<GpuOutOfMemoryException>(() =>
            RunOrdinarySteps(replica, folder, count: 4, () => RunShortAt(replica, shortAt))
        );
        Assert.Equal(shortAt, replica.Updates);
        AssertSavesThirdStep(replica, folder, Save(reference, undisturbed));
    }

    [Theory]
    [InlineData("unpaired", 1)]
    [InlineData("unpaired", 2)]
    [InlineData("paired", 0)]
    [Trait("speed", "long")]
    public void A_GPU_that_runs_short_in_a_step_of_another_task_saves_the_step_before(string name, int update) =>
        A_GPU_that_runs_short_in_a_step_saves_the_step_before(name, update);

    [Fact]
    public void No_rank_applies_an_update_for_which_another_rank_has_run_short()
    {
        var trial = GpuTrial.Create("classes", dataShards: 2);
        using var folder = new TrainingFolder();
        using var first = new BuiltInReplica(trial.Config, trial.Data, Gpu(0));
        using var second = new BuiltInReplica(trial.Config, trial.Data, Gpu(1));
        var errors = Ranks.Run(2, communicator => Record.Exception(() =>
            {
                using (communicator)
                {
                    var run = folder.Rank(communicator.Rank == 0 ? first : second, communicator);
                    Train(run with { StopRequested = () => RunShortAt(first, 3) });
                }
            }));
        Assert.IsType<GpuOutOfMemoryException>(errors[0]);
        Assert.IsType<PeerLostException>(errors[1]);
        Assert.Equal((3, 3), (first.Updates, second.Updates));
        Assert.Equal(first.Sha256(), second.Sha256());
    }

    [Fact]
    public void An_oom_before_the_pictures_keeps_the_checkpoint_and_leaves_them_to_the_next_run()
    {
        var trial = GpuTrial.Create("classes");
        using var folder = new TrainingFolder();
        using var replica = new BuiltInReplica(trial.Config with { Steps = 1 }, trial.Data, Gpu(0));
        Assert.Throws<GpuOutOfMemoryException>(() =>
            Ranks.Run(1, alone => Train(folder.Rank(replica, alone) with { Report = _ => RunShort(Gpu(0)) }))
        );

        var checkpoint = folder.Checkpoints.Find(
            Assert.Single(folder.Checkpoints.ListNames()),
            TrainingFolder.TrialHash
        );
        Assert.False(checkpoint.HasSampleMetrics);
        Assert.False(Directory.Exists(folder.Samples));
        Assert.Empty(folder.Written);
    }

    [Fact]
    public void Images_and_features_are_refused_if_their_kernels_have_run_short() =>
        Assert.Throws<GpuOutOfMemoryException>(() =>
            Gpu(0)
                .Evaluate(() =>
                {
                    RunShort(Gpu(0));
                    return 0;
                })
        );

    private static TrainingOutcome Train(TrainingRun run) =>
        TrainingLoop.Run(run, TestContext.Current.CancellationToken);

    private static void RunOrdinarySteps(BuiltInReplica replica, TrainingFolder folder, int count, Func<bool> stops) =>
        Ranks.Run(1, alone =>
        {
            using var steps = replica.OpenSteps(folder.Rank(replica, alone));
            while (replica.Step < count)
            {
                steps.Run(stops, TestContext.Current.CancellationToken);
            }

            return replica.Step;
        });

    private static CheckpointManifest Save(BuiltInReplica replica, TrainingFolder folder) =>
        Ranks.Run(1, alone => TrainingLoop.SaveAlone(folder.Rank(replica, alone)))[0].Manifest;

    private static void AssertSavesThirdStep(BuiltInReplica replica, TrainingFolder folder, CheckpointManifest expected)
    {
        Assert.True(replica.ReturnToCompleteStep());
        var saved = Save(replica, folder);
        Assert.Equal((3, expected.StateSha256), (saved.Step, saved.StateSha256));
        Assert.Equal(Losses(expected), Losses(saved));
    }

    /// <summary>Lets an allocation fail unseen if the replica has made this many updates. Returns false, so it can stand in for a request to stop.</summary>
    private static bool RunShortAt(BuiltInReplica replica, long updates)
    {
        if (replica.Updates == updates)
        {
            RunShort(replica.Device);
        }

        return false;
    }

    private static void RunShort(ComputeDevice gpu) => Assert.ThrowsAny<ExternalException>(() => gpu.Empty([1L << 40]));

    private static List<KeyValuePair<string, double>> Losses(CheckpointManifest manifest) =>
        [
            .. manifest
                .Metrics.Where(metric => !MetricNames.IsAuxiliary(metric.Key))
                .OrderBy(metric => metric.Key, StringComparer.Ordinal),
        ];
}
