using DivCo.Training.Torch;
using TorchSharp;

namespace DivCo.Training.Tests;

public sealed class DivergenceTests
{
    /// <summary>With this learning rate, the weights overflow in the second step.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void NaN_losses_end_the_training_on_every_rank_at_the_same_step(int workers)
    {
        var config = TestTrials.Config(dataShards: 2) with { Steps = 8, ReportEvery = 3, CheckpointEvery = 4 };
        config = config with { Optimizer = config.Optimizer with { LearningRate = 1e30 } };
        using var folder = new TrainingFolder();
        var messages = Ranks.Run(workers, communicator =>
        {
            using var replica = folder.Replica(config);
            return Assert
                .Throws<DivergedException>(() =>
                    TrainingLoop.Run(folder.Rank(replica, communicator), TestContext.Current.CancellationToken)
                )
                .Message;
        });
        var message = Assert.Single(messages.Distinct());
        Assert.Matches(@"^loss_\w+ .*(NaN|infinite).* step 3\b.*optimizer\.lr.*1E\+30", message);

        // The last losses are reported, but no checkpoint is written that could replace a good one.
        Assert.Equal([3], folder.Reports.Select(report => report.Step));
        Assert.Empty(folder.Written);
    }

    /// <summary>Each rank keeps the loss of its own copy of the statistics. So a faulty device may be the only one that sees NaN.</summary>
    [Fact]
    public void A_NaN_that_only_one_rank_has_ends_the_training_on_every_rank()
    {
        var config = TestTrials.Config(dataShards: 3) with { Steps = 8, ReportEvery = 2, CheckpointEvery = 8 };
        using var folder = new TrainingFolder();
        var messages = Ranks.Run(3, communicator =>
        {
            using var replica = folder.Replica(config);
            var loss = communicator.Rank == 2 ? double.NaN : 1;
            replica.State.SetProgress(0, new Dictionary<string, double> { ["loss_faulty"] = loss });
            var run = folder.Rank(replica, communicator);
            return Assert
                .Throws<DivergedException>(() => TrainingLoop.Run(run, TestContext.Current.CancellationToken))
                .Message;
        });
        Assert.Mentions(Assert.Single(messages.Distinct()), "NaN", "step 2", "silo/cpu002", "not on the other workers");
    }

    /// <summary>The fault is in a rank that writes no checkpoints. Step 5 is the last one.</summary>
    [Theory]
    [InlineData(2, 0)]
    [InlineData(4, 2)]
    [InlineData(5, 4)]
    public void A_checkpoint_on_which_the_ranks_disagree_is_never_written(int faultyStep, int lastSaved)
    {
        var config = TestTrials.Config(dataShards: 3) with { Steps = 5, CheckpointEvery = 2 };
        using var folder = new TrainingFolder();
        var messages = Ranks.Run(3, communicator =>
        {
            using var replica = folder.Replica(config);
            var run = folder.Rank(replica, communicator) with { EndsAfter = lastSaved };
            if (lastSaved > 0)
            {
                TrainingLoop.Run(run, TestContext.Current.CancellationToken);
            }

            if (communicator.Rank == 1)
            {
                using var scope = torch.NewDisposeScope();
                replica.State.Moments.Last().Tensors.Buffer.narrow(0, 0, 1).fill_(Layers.One);
            }

            run = run with { EndsAfter = null };
            return Assert
                .Throws<DifferentStatesException>(() => TrainingLoop.Run(run, TestContext.Current.CancellationToken))
                .Message;
        });
        Assert.Mentions(Assert.Single(messages.Distinct()), $"step {faultyStep}", "isn't saved");
        Assert.Equal(lastSaved / 2, folder.Checkpoints.ListNames().Count);
    }
}
