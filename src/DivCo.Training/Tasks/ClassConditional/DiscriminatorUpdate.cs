using DivCo.Training.Config;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>
/// Trains the discriminator on real and generated images. The generator gets no gradient. One shard of each slice of the batch takes part. The other
/// shards hold only negatives for the contrastive term.
/// </summary>
internal sealed class DiscriminatorUpdate(
    TrainingConfig config,
    ClassConditionalNetworks networks,
    AdversarialLoss adversarial,
    Func<int, ShardTensors> shards
) : GanUpdate
{
    // Positions in the statistics. First come the two losses on real and on generated images, then the numbers of these images, then the R1 penalty.
    private const int Counts = 2,
        Slopes = 4;

    public override string LossName => "loss_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.DiscriminatorParameters];

    /// <summary>The running statistics are updated by two calls: one on real and one on generated images.</summary>
    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
        Torch.RunningStatistics.CreateList(networks.DiscriminatorStatistics, calls: 2);

    public override double LearningRateScale => config.Optimizer.DiscriminatorRate;

    public override int StatisticsLength => config.R1 > 0 ? 5 : 4;

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var fakes = tensors.Augment(tensors.Rows.DiscriminatorRows(tensors.Images.detach()), Judged);
        var reals = config.R1 > 0 ? tensors.Reals.detach().requires_grad_() : tensors.Reals;
        var (realLogits, realStatistics) = Discriminate(
            tensors.NewCall(StreamPurpose.RealDropout),
            tensors.Augment(reals, rows => rows, real: true),
            tensors.Conditions
        );
        var (fakeLogits, fakeStatistics) = Discriminate(
            tensors.NewCall(StreamPurpose.FakeDropout),
            fakes,
            Judged(tensors.Conditions)
        );
        Tensor[] sums =
        [
            MultiScaleLoss.Sum(realLogits, adversarial.Real),
            MultiScaleLoss.Sum(fakeLogits, adversarial.Fake),
            Count(realLogits),
            Count(fakeLogits),
        ];
        return new ShardOutput(
            stack(config.R1 > 0 ? [.. sums, GradientPenalty.Sum(realLogits, reals)] : sums),
            Rows: null,
            [.. new[] { realStatistics, fakeStatistics }.OfType<FlatTensors>()]
        );

        Tensor Judged(Tensor samples) => LatentRows.Repeat(samples, config.ExtraCode ? 2 : 1);

        static Tensor Count(Tensor logits) => Layers.Number(logits, logits.shape[0]);
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var means = Layers.Mean(statistics.narrow(0, 0, Counts), statistics.narrow(0, Counts, Counts));
        var loss = new LossTerm(LossName, 1, means.sum());
        return config.R1 > 0
            ? [loss, new LossTerm("loss_r1", config.R1 / 2, Layers.Mean(statistics[Slopes], statistics[Counts]))]
            : [loss];
    }

    private (Tensor Logits, FlatTensors? Statistics) Discriminate(CallBuffers call, Tensor images, Tensor conditions)
    {
        var output = networks.Discriminator.Forward(networks.DiscriminatorParameters.Leaves, call, images, conditions);
        return (output.ForRows(rows => rows).Logits, call.Result);
    }
}
