using DivCo.Engine.Inputs;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests;

/// <summary>Some images, of which one has a huge condition or a huge pixel. That makes the updates overflow that read it.</summary>
/// <param name="isInCondition">True for a condition, which both networks read. False for a pixel, which only the discriminator's update reads.</param>
internal sealed class OutlierImages(bool isInCondition, float outlier = 1e30f)
    : LabelledImages("outlier", 1, 32, sha256: "outlier")
{
    public const int BadRow = 5;

    /// <summary>A trial of two epochs, with three steps each.</summary>
    public static TrainingConfig Config { get; } =
        TestTrials.Config(dataShards: 3) with
        {
            BatchSize = 6,
            Negatives = 2,
            Steps = 6,
            CheckpointEvery = 1,
            Optimizer = TestTrials.Config().Optimizer with { EmaDecay = 0.9 },
        };

    /// <summary>The steps of that trial that have the bad row, counted from 1.</summary>
    public static int[] BadSteps => [.. Enumerable.Range(1, Config.Steps).Where(step => FindPosition(step) >= 0)];

    public override int Count => 18;

    public override IReadOnlyList<string> ClassNames => ["even", "odd", "bad"];

    public override int Label(int index) => index == BadRow ? 2 : index % 2;

    internal override void CopyCondition(int condition, Span<float> values)
    {
        base.CopyCondition(condition, values);
        if (condition == Label(BadRow) && isInCondition)
        {
            values[condition] = outlier;
        }
    }

    private protected override void Copy(int index, Augmentation augmentation, Span<float> chw)
    {
        TestTrials.Modes.CopyImage(index, augmentation, chw);
        if (index == BadRow && !isInCondition)
        {
            chw[100] = outlier;
        }
    }

    private static int FindPosition(int step) =>
        new ShardedSampler(Config.Seed, 18, Config.BatchSize).Batch(step - 1).IndexOf(BadRow);
}
