using DivCo.Collectives.Exchange;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests;

/// <summary>Trials whose workers join and leave in the middle of a step. They end with the state of an undisturbed run.</summary>
[Trait("speed", "slow")]
public sealed class ElasticTests
{
    /// <summary>Tasks whose steps have one, five and two updates.</summary>
    private static readonly Dictionary<string, (TrainingConfig Config, Dataset Data)> _others = new()
    {
        ["paired"] = (PairedTrials.Config(2, 2) with { Steps = 4, CheckpointEvery = 100 }, PairedTrials.Waves),
        ["unpaired"] = (UnpairedTrials.Config(2, 2) with { Steps = 2, CheckpointEvery = 100 }, UnpairedTrials.Waves),
        ["cycle"] = (UnpairedTrials.Cycle(4) with { Steps = 2, CheckpointEvery = 100 }, UnpairedTrials.Waves),
    };

    private static readonly TrainingConfig _config = TestTrials.Config(4) with
    {
        BatchSize = 4,
        Negatives = 2,
        Steps = 3,
        CheckpointEvery = 100,
    };

    [Theory]
    [InlineData(1, 1, 3)]
    [InlineData(3, 2, 1)]
    [InlineData(2, 3, 4)]
    [InlineData(4, 4, 2)]
    [InlineData(2, 5, 3)]
    public void An_aborted_trial_continues_with_another_number_of_workers(int before, int updates, int after)
    {
        using var trial = new ElasticTrial(_config);
        trial.Run(before, epoch: 1, abortAt: updates, aborted: [.. Enumerable.Range(0, before)]);

        // Depending on when a device notices the abort, it loses its current update or completes one more.
        Assert.All(trial.Replicas.Take(before), replica => Assert.InRange(replica.Updates, updates - 1, updates + 1));

        // Devices that lag behind or are new receive the state of the device with the most updates.
        trial.Send(trial.Furthest(Enumerable.Range(0, before)), [.. Enumerable.Range(0, after)]);
        trial.Run(after, epoch: 2);
        trial.AssertFinishedAsUndisturbed(after);
        Assert.Equal(
            ["loss_adv", "loss_contra", "loss_d", "loss_g"],
            trial.Folder.Reports[^1].Metrics.Keys.Where(name => name.StartsWith("loss", StringComparison.Ordinal))
        );
    }

    [Fact]
    public void The_others_continue_from_a_commit_after_a_peer_leaves()
    {
        using var trial = new ElasticTrial(_config);
        var errors = trial.Run(3, epoch: 1, abortAt: 3, aborted: [2]);
        Assert.Contains("test/cpu2", errors[..2].Select(error => Assert.IsType<PeerLostException>(error).Member));
        Assert.IsAssignableFrom<OperationCanceledException>(errors[2]);
        Assert.All(trial.Replicas.Take(3), replica => Assert.InRange(replica.Updates, 2, 4));

        trial.Send(trial.Furthest([0, 1]), [0, 1]);
        trial.Run(2, epoch: 2);
        trial.AssertFinishedAsUndisturbed(2);
    }

    [Fact]
    public void A_missing_checkpoint_of_the_last_step_is_written_by_the_next_run()
    {
        using var trial = new ElasticTrial(_config, isMeasured: true);
        trial.Run(2, epoch: 1, abortAt: 5, aborted: [0, 1]);
        trial.Send(trial.Furthest([0, 1]), [0, 1]);
        trial.Run(2, epoch: 2);
        var written = trial.Folder.Written.Single();

        // Pretend that this checkpoint was never written. The next rank 0 writes it again, with the losses and the picture.
        trial.Folder.Written.Clear();
        trial.Send(1, [3]);
        trial.Run(1, epoch: 3, first: 3);
        var again = trial.Folder.Written.Single();
        Assert.Equal(
            (3, 3u, written.Manifest.StateSha256),
            (again.Manifest.Step, again.Manifest.Epoch, again.Manifest.StateSha256)
        );
        foreach (var metric in (string[])["loss_d", "loss_g", "diversity"])
        {
            Assert.Equal(written.Metrics[metric], again.Metrics[metric]);
        }
    }

    [Theory]
    [InlineData(4, 1)]
    [InlineData(2, 2)]
    [Trait("speed", "long")]
    public void Random_joins_and_leaves_end_with_the_hash_of_the_undisturbed_run(int data, int negatives) =>
        RunSchedules(_config with { DataShards = data, NegativeShards = negatives }, TestTrials.Modes, count: 20);

    [Theory]
    [InlineData("paired", 8)]
    [InlineData("unpaired", 4)]
    [InlineData("cycle", 4)]
    [Trait("speed", "long")]
    public void Random_joins_and_leaves_in_other_tasks_end_with_that_hash(string task, int schedules)
    {
        var (config, data) = _others[task];
        RunSchedules(config, data, schedules);
    }

    private static void RunSchedules(TrainingConfig config, Dataset data, int count)
    {
        using var trial = new ElasticTrial(config, data);
        Assert.Equal(trial.Updates, trial.Hashes.Keys.Max());
        for (var seed = 0; seed < count; seed++)
        {
            new ElasticSchedule(trial, seed).Run();
        }
    }
}
