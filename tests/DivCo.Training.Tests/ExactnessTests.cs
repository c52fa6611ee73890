using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using static DivCo.Training.Tests.TrainingFolder;

namespace DivCo.Training.Tests;

/// <summary>Tests that class-conditional trials have the same state hash for any number of workers.</summary>
public sealed class ExactnessTests
{
    public static TheoryData<int, int, Norm, string> Grids =>
        new()
        {
            { 8, 1, Norm.Batch, nameof(Terms.DivCo) },
            { 4, 2, Norm.Instance, nameof(Terms.DivCo) },
            { 2, 5, Norm.None, nameof(Terms.DivCo) },
            { 8, 1, Norm.Batch, nameof(Terms.None) },
            { 8, 1, Norm.Batch, nameof(Terms.ModeSeeking) },
            { 8, 1, Norm.Batch, nameof(Terms.LatentRegression) },
            { 4, 2, Norm.Batch, nameof(Terms.DivCoWithExtraCode) },
            { 4, 2, Norm.Batch, nameof(Terms.DivCoAndModeSeeking) },
            { 2, 5, Norm.Instance, nameof(Terms.All) },
        };

    /// <summary>Only the first run makes samples between its steps, so these leave no trace either.</summary>
    [Fact]
    public void One_grid_has_the_same_state_for_any_number_of_workers()
    {
        var config = TestTrials.Config(4, 2) with { Steps = 3 };
        using var measured = new TrainingFolder();
        measured.Run(config, workers: 3);
        Assert.Equal(measured.StateHash, AssertOneState(config));
    }

    [Theory]
    [MemberData(nameof(Grids))]
    [Trait("speed", "long")]
    public void The_state_is_bitwise_the_same_for_any_number_of_workers_and_at_the_memory_of_one_shard(
        int data,
        int negatives,
        Norm norm,
        string terms
    ) => AssertOneState(TestTrials.Config(data, negatives, norm).With(Terms.Named(terms)) with { Steps = 3 });

    [Fact]
    [Trait("speed", "slow")]
    public void The_state_is_the_same_if_some_steps_have_no_contrastive_term()
    {
        var config = TestTrials.Config(8, 1) with { Steps = 3, ContrastEvery = 12 };
        var alone = Train(config, 1);
        Assert.All((int[])[2, 3], workers => Assert.Equal(alone, Train(config, workers)));
        Assert.Equal(alone, Train(config, 3, ActivationMemory.OneShard));
        Assert.NotEqual(alone, Train(config with { ContrastEvery = 2 }, 1));
    }

    /// <summary>A new objective gets this test without being listed anywhere.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public void Every_objective_changes_the_state_and_does_so_equally_on_any_number_of_workers()
    {
        foreach (var objective in Objectives.All)
        {
            var trial = ResolvedSpec
                .Of(new SweepSpec { Trial = new() { DiversityLoss = objective.Name } })
                .Complete.Trial;
            var config = TestTrials.Config(2) with { Steps = 1, Spec = trial, Terms = [new(objective.Name, 0.5)] };
            var alone = Train(config, 1);
            Assert.Equal(alone, Train(config, 2));
            Assert.NotEqual(alone, Train(config with { Terms = [new(objective.Name, 0)] }, 1));
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public void Garbage_collection_at_every_moment_changes_nothing()
    {
        var config = TestTrials.Config(2, 1) with { Steps = 60, BatchSize = 4, Negatives = 2, CheckpointEvery = 60 };
        var undisturbed = Train(config, 1);
        using var collections = new ForcedCollections();
        using var folder = new TrainingFolder();
        folder.Run(config, workers: 2);
        Assert.Equal(undisturbed, folder.StateHash);
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Two_threads_give_one_state_on_any_number_of_workers_and_leave_later_trials_alone()
    {
        var single = TestTrials.Config(1, 2) with { Steps = 2 };
        var config = single with { Threads = 2 };
        var before = Train(single, 1);
        var alone = Train(config, 1);
        using var measured = new TrainingFolder();
        measured.Run(config with { CheckpointEvery = 1 }, workers: 2);
        Assert.Equal(alone, measured.StateHash);
        Assert.Equal(before, Train(single, 1));
    }

    [Fact]
    public void The_seed_decides_the_state()
    {
        var config = TestTrials.Config() with { Steps = 1 };
        Assert.NotEqual(Train(config, 1), Train(config with { Seed = config.Seed + 1 }, 1));
    }

    private static string AssertOneState(TrainingConfig config)
    {
        var alone = Train(config, 1);
        Assert.All((int[])[2, 3, 5, 8], workers => Assert.Equal(alone, Train(config, workers)));
        Assert.All((int[])[1, 3], workers => Assert.Equal(alone, Train(config, workers, ActivationMemory.OneShard)));
        return alone;
    }
}
