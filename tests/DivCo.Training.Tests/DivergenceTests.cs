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
}
