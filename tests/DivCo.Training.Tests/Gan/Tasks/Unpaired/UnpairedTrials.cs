using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Gan.Unpaired;

/// <summary>Trials of the unpaired task that are small enough for tests: 32 x 32 grey images, width 4.</summary>
internal static class UnpairedTrials
{
    public static WaveDomains Waves { get; } = new();

    public static TrainingConfig Config(
        int dataShards = 1,
        int negativeShards = 1,
        string terms = nameof(Terms.DivCo)
    ) =>
        TestTrials.Config(dataShards, negativeShards) with
        {
            Task = "unpaired",
            Terms = Terms.Named(terms).OfTrial,
            ExtraCode = Terms.Named(terms).ExtraCode,
            Model = new ModelConfig
            {
                ImageSize = 32,
                Channels = 1,
                Width = 4,
                LatentDim = 3,
                FeatureDim = 0,
                Norm = Norm.Instance,
            },
            Optimizers = new Dictionary<string, OptimizerConfig>
            {
                ["D_content"] = TestTrials.Config().Optimizer with { LearningRate = 8e-5, MaxGradNorm = 5 },
            },
            BatchSize = 4,
            Negatives = 4,
            Unpaired = new UnpairedConfig
            {
                Reconstruction = Reconstruction.CrossCycle,
                Encoder = UnpairedEncoder.Content,
                ContentUpdates = 2,
                LambdaL1 = 10,
                LambdaKl = 0.01,
            },
        };

    public static TrainingConfig Cycle(int dataShards = 1, int negativeShards = 1, string terms = nameof(Terms.DivCo))
    {
        var config = Config(dataShards, negativeShards, terms);
        return config with
        {
            Unpaired = config.Unpaired! with
            {
                Reconstruction = Reconstruction.Cycle,
                ContentUpdates = 0,
                LambdaKl = 0,
            },
        };
    }
}
