using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Tasks.Gan;
using TorchSharp;

namespace DivCo.Training.Tests.Loop;

public sealed class DivergenceTests
{
    /// <summary>With this learning rate, the first update leaves weights with which all later ones overflow.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [Trait("speed", "slow")]
    public void Too_many_skips_end_the_training_on_every_rank_at_the_same_step(int workers)
    {
        var config = TestTrials.Config(dataShards: 2) with { Steps = 20, ReportEvery = 6, CheckpointEvery = 12 };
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
        Assert.All(messages, message => Assert.Mentions(message, "step of g", "steps 1 to 10", "optimizer.lr"));
        TestContext.Current.TestOutputHelper!.WriteLine(messages[0]);
        Assert.Mentions(messages[0], "of the layer discriminator.layer", "No example", "optimizer.lr");

        // The last numbers are reported, but no checkpoint is written that could replace a good one.
        Assert.Equal([6, 12], folder.Reports.Select(report => report.Step));
        Assert.Equal(23, folder.Reports[^1].Metrics["skipped_updates"]);
        Assert.Empty(folder.Written);
    }

    [Theory]
    [InlineData("generator.layer2.weight", "")]
    [InlineData("generator.layer1.norm.running_var", "")]
    [InlineData("generator.layer2.weight", TrainingSnapshot.AverageSuffix)]
    [InlineData("discriminator.layer1.bias", ".exp_avg_sq")]
    public void A_state_that_is_not_finite_is_never_saved(string name, string suffix)
    {
        var config = TestTrials.Config();
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(config with { Optimizer = config.Optimizer with { EmaDecay = 0.9 } });
        Assert.Empty(replica.ListNonFinite());
        Spoil(replica, name, suffix);

        Assert.Equal([name + suffix], replica.ListNonFinite());
        Ranks.Run(1, alone =>
            Assert.Throws<DivergedException>(() => TrainingLoop.SaveAlone(folder.Rank(replica, alone)))
        );
        Assert.Empty(folder.Checkpoints.ListNames());
    }

    /// <summary>Nothing reads the average during the steps, so the fault stays on its rank.</summary>
    [Fact]
    public void An_infinity_that_only_one_rank_has_ends_the_training_on_every_rank()
    {
        var config = TestTrials.Config(dataShards: 3);
        using var folder = new TrainingFolder();
        var messages = Ranks.Run(3, communicator =>
        {
            using var replica = folder.Replica(config with { Optimizer = config.Optimizer with { EmaDecay = 0.9 } });
            if (communicator.Rank == 2)
            {
                Spoil(replica, "generator.layer2.weight", TrainingSnapshot.AverageSuffix);
            }

            var run = folder.Rank(replica, communicator);
            return Assert
                .Throws<DifferentStatesException>(() => TrainingLoop.Run(run, TestContext.Current.CancellationToken))
                .Message;
        });
        Assert.Mentions(Assert.Single(messages.Distinct()), "NaN", "step 2", "silo/cpu002", "not on the other workers");
        Assert.Empty(folder.Checkpoints.ListNames());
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
                replica.EnsureState().Moments.Last().Tensors.Buffer.narrow(0, 0, 1).fill_(1);
            }

            run = run with { EndsAfter = null };
            return Assert
                .Throws<DifferentStatesException>(() => TrainingLoop.Run(run, TestContext.Current.CancellationToken))
                .Message;
        });
        Assert.Mentions(Assert.Single(messages.Distinct()), $"step {faultyStep}", "isn't saved");
        Assert.Equal(lastSaved / 2, folder.Checkpoints.ListNames().Count);
    }

    /// <summary>Makes the last element of a tensor infinite.</summary>
    private static void Spoil(BuiltInReplica replica, string name, string suffix)
    {
        var groups = replica.EnsureState().Weights.Concat(replica.EnsureState().Moments);
        var (tensors, _) = groups.Single(group => group.Suffix == suffix && group.Tensors.Constants.ContainsKey(name));
        TensorMemory.Floats(tensors.Constants[name])[^1] = float.PositiveInfinity;
    }
}
