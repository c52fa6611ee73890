using DivCo.Protocol;
using DivCo.Training.Settings;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan.Alternating;

/// <summary>
/// Trains the discriminator on real and generated images. The generator gets no gradient. One shard of each slice of the batch takes part. The other
/// shards hold only negatives for the contrastive term.
/// </summary>
internal sealed class DiscriminatorUpdate(
    TrainingConfig config,
    AlternatingNetworks networks,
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

    public override int StatisticsLength => config.R1 > 0 ? Slopes + 1 : Slopes;

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var images = tensors.Images.detach();
        var ofFakes = tensors.DrawAugmentation(real: false);
        var ofReals = tensors.DrawAugmentation(real: true);
        var fakes = ofFakes.Apply(tensors.Rows.DiscriminatorRows(images));
        var reals = config.R1 > 0 ? tensors.Reals.detach().requires_grad_() : tensors.Reals;
        var realCall = tensors.NewCall();
        var fakeCall = tensors.NewCall();
        var real = Discriminate(realCall, ofReals.Apply(reals), ofReals.ApplyToConditions(tensors.Conditions));
        var fake = Discriminate(fakeCall, fakes, Judged(ofFakes.ApplyToConditions(tensors.Conditions)));
        Tensor?[] sums =
        [
            MultiScaleLoss.Sum(real.Logits, adversarial.Real),
            MultiScaleLoss.Sum(fake.Logits, adversarial.Fake),
            Count(reals),
            Count(fakes),
            config.R1 > 0 ? GradientPenalty.Sum(real.Logits, reals) : null,
        ];
        return new ShardOutput(
            stack([.. sums.OfType<Tensor>()]),
            Rows: null,
            [.. new[] { realCall.Result, fakeCall.Result }.OfType<FlatTensors>()]
        );

        Tensor Judged(Tensor samples) => LatentRows.Repeat(samples, config.ExtraCode ? 2 : 1);

        static Tensor Count(Tensor rows) => Layers.Number(rows, rows.shape[0]);
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var means = Layers.Mean(statistics.narrow(0, 0, Counts), statistics.narrow(0, Counts, Counts));
        List<LossTerm> terms = [new(LossName, 1, means.sum())];
        if (config.R1 > 0)
        {
            terms.Add(new(MetricNames.LossR1, config.R1 / 2, Layers.Mean(statistics[Slopes], statistics[Counts])));
        }

        return terms;
    }

    private Judgement Discriminate(CallBuffers call, Tensor images, Tensor conditions) =>
        networks
            .Discriminator.Forward(networks.DiscriminatorParameters.Leaves, call, images, conditions)
            .ForRows(rows => rows);
}
