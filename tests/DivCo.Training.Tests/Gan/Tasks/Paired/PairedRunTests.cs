using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Training.Tests.Data;

namespace DivCo.Training.Tests.Gan.Paired;

/// <summary>Complete training runs of the paired task.</summary>
[Trait("speed", "slow")]
public sealed class PairedRunTests(ITestOutputHelper output)
{
    private static readonly string[] _losses = ["loss_adv", "loss_d", "loss_g", "loss_l1"];

    public static TheoryData<string, NetworkArchitecture> Trials =>
        new()
        {
            { nameof(Terms.DivCo), NetworkArchitecture.BicycleGan },
            { nameof(Terms.ModeSeeking), NetworkArchitecture.BicycleGan },
            { nameof(Terms.LatentRegression), NetworkArchitecture.BicycleGan },
            { nameof(Terms.None), NetworkArchitecture.BicycleGan },
            { nameof(Terms.DivCo), NetworkArchitecture.Pix2Pix },
        };

    /// <summary>Only the first run makes samples between its steps, so these leave no trace either.</summary>
    [Fact]
    public void One_trial_has_the_same_state_for_any_number_of_workers()
    {
        var config = PairedTrials.Config(2, 2) with { Steps = 3 };
        using var measured = new TrainingFolder { Data = PairedTrials.Waves };
        measured.Run(config, workers: 2);
        Assert.Equal(measured.StateHash, AssertOneState(config));
    }

    [Theory]
    [MemberData(nameof(Trials))]
    [Trait("speed", "long")]
    public void The_state_is_bitwise_the_same_for_any_number_of_workers_and_at_the_memory_of_one_shard(
        string terms,
        NetworkArchitecture architecture
    ) => AssertOneState(PairedTrials.Config(2, 2).With(architecture).With(Terms.Named(terms)) with { Steps = 3 });

    [Fact]
    public void A_stopped_training_goes_on_to_the_same_state()
    {
        var config = PairedTrials.Config(2, 2) with { Steps = 4 };
        using var folder = new TrainingFolder { Data = PairedTrials.Waves, IsMeasured = false };
        folder.Run(config with { Steps = 2 }, 1);
        folder.Run(config, 2, resumeFrom: folder.Written[^1].Path);
        Assert.Equal(Train(config, 1, ActivationMemory.AllShards), folder.StateHash);
    }

    [Theory]
    [MemberData(nameof(Trials))]
    [Trait("speed", "long")]
    public void On_edges_of_fashion_its_largest_term_falls(string terms, NetworkArchitecture architecture)
    {
        var edges = DatasetCatalog.Open("edges-to-fashion", Split.Train, 32, 1, DataRoot.OfFashionMnist());
        var config = PairedTrials.Config().With(architecture).With(Terms.Named(terms)) with
        {
            Dataset = new DatasetConfig { Name = edges.Name, Flip = true },
            Model = PairedTrials.Config().Model with { Width = 8, LatentDim = 8 },
            Optimizer = PairedTrials.Config().Optimizer with { LearningRate = 1e-3 },
            Steps = 40,
            CheckpointEvery = 40,
        };
        using var folder = new TrainingFolder { Data = edges };
        folder.Run(config, 1);

        // At first, the generated images hardly differ. The mode-seeking loss is
        // the reciprocal of their difference, so it's larger than all other terms.
        var largest = terms == nameof(Terms.ModeSeeking) ? "loss_ms" : "loss_l1";
        var first = folder.Reports.Take(5).Average(report => report.Metrics[largest]);
        var last = folder.Reports.TakeLast(5).Average(report => report.Metrics[largest]);
        output.WriteLine($"{largest} {first} to {last}");
        Assert.InRange(last, 0, 0.6 * first);
        Assert.All(folder.Reports, report =>
            Assert.All(_losses, loss => Assert.True(double.IsFinite(report.Metrics[loss])))
        );
        Assert.True(folder.Written[^1].Metrics["diversity"] >= 0);
    }

    private static string AssertOneState(TrainingConfig config)
    {
        var alone = Train(config, 1, ActivationMemory.AllShards);
        Assert.Equal(alone, Train(config, 3, ActivationMemory.AllShards));
        Assert.Equal(alone, Train(config, 1, ActivationMemory.OneShard));
        Assert.Equal(alone, Train(config, 3, ActivationMemory.OneShard));
        return alone;
    }

    private static string Train(TrainingConfig config, int workers, ActivationMemory memory) =>
        TrainingFolder.Train(config, workers, memory, PairedTrials.Waves);
}
