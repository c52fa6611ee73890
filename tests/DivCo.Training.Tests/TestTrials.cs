using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests;

/// <summary>Trials that are small enough for tests: 32 x 32 grey images, width 4.</summary>
internal static class TestTrials
{
    private static readonly Lazy<LabelledImages> Opened = new(() => DivCo.Tasks.Data.Modes.Create(32, 1));

    public static LabelledImages Modes => Opened.Value;

    /// <summary>Optimizers that differ in all settings, with limits that every gradient exceeds.</summary>
    public static Dictionary<string, OptimizerConfig> TwoOptimizers =>
        new()
        {
            ["G"] = Config().Optimizer with
            {
                DecouplesDecay = true,
                WeightDecay = 0.1,
                MaxGradNorm = 1e-3,
                EmaDecay = 0.9,
                Schedule = new(DecayCurve.Cosine, DecayFrom: 3, End: 12) { Warmup = 3 },
            },
            ["D"] = Config().Optimizer with
            {
                LearningRate = 1e-3,
                Beta1 = 0,
                Epsilon = 1e-6,
                MaxGradNorm = 1e-2,
                Schedule = new(DecayCurve.Exponential, DecayFrom: 0, End: 12) { FinalFactor = 0.1 },
            },
        };

    public static TrainingConfig Config(int dataShards = 1, int negativeShards = 1, Norm norm = Norm.Batch) =>
        new()
        {
            Task = "class_conditional",
            Terms = Terms.DivCo.OfTrial,
            Dataset = new DatasetConfig { Name = "modes", Flip = false },
            Model = new ModelConfig
            {
                ImageSize = 32,
                Channels = 1,
                Width = 4,
                LatentDim = 10,
                FeatureDim = 16,
                Norm = norm,
            },
            Optimizer = new OptimizerConfig
            {
                LearningRate = 2e-4,
                Beta1 = 0.5,
                Beta2 = 0.999,
                WeightDecay = 1e-4,
                Schedule = LearningRateSchedule.Constant,
            },
            BatchSize = 8,
            Negatives = 10,
            Steps = 4,
            DataShards = dataShards,
            NegativeShards = negativeShards,
            CheckpointEvery = 2,
            ReportEvery = 1,
            Seed = 1234,
            ExtraCode = false,
            Tau = 0.5,
            Radius = 0.3,
            FeatureNorm = true,
            ContrastiveReduction = Reduction.Mean,
            EncoderHead = EncoderHead.Projection,
            Adversarial = AdversarialForm.Bce,
        };

    /// <summary>
    /// Returns whether the contrastive term uses a sample. It uses about one sample in <c>contrast_every</c>. Each data shard gives its samples
    /// consecutive numbers. If n numbers of a step are multiples of <c>contrast_every</c>, the term uses the first n samples of the shard.
    /// </summary>
    public static bool IsContrasted(TrainingConfig config, int step, int sample)
    {
        var samples = config.BatchSize / config.DataShards;
        return sample % samples
            < Enumerable.Range(step * samples, samples).Count(condition => condition % config.ContrastEvery == 0);
    }

    /// <summary>Returns the trial with other terms in the generator's loss.</summary>
    public static TrainingConfig With(this TrainingConfig config, Terms terms) =>
        config with
        {
            Terms = terms.OfTrial,
            ExtraCode = terms.ExtraCode,
        };
}
