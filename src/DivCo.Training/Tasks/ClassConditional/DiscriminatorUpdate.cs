using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Tasks.Exported;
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
    // Positions in the statistics. First come the two losses on real and on generated images, then the numbers of these images, then the penalties.
    private const int Counts = 2,
        Slopes = 4;

    private readonly OwnLosses _own = new(networks.Losses, "discriminator", config.BatchSize);

    private readonly (string Name, double Weight)[] _penalties =
    [
        .. new[]
        {
            (Name: MetricNames.LossR1, Weight: config.R1 / 2),
            (Name: MetricNames.LossGp, Weight: config.GradientPenalty),
        }.Where(penalty => penalty.Weight > 0),
    ];

    public override string LossName => "loss_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.DiscriminatorParameters];

    /// <summary>The running statistics are updated by two calls: one on real and one on generated images.</summary>
    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
        Torch.RunningStatistics.CreateList(networks.DiscriminatorStatistics, calls: 2);

    public override double LearningRateScale => config.Optimizer.DiscriminatorRate;

    public override int StatisticsLength => Slopes + _penalties.Length + _own.Length;

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var images = tensors.Images.detach();
        var fakes = tensors.Augment(tensors.Rows.DiscriminatorRows(images), Judged);
        var reals = config.R1 > 0 ? tensors.Reals.detach().requires_grad_() : tensors.Reals;
        var (realCall, fakeCall) = (
            tensors.NewCall(StreamPurpose.RealDropout),
            tensors.NewCall(StreamPurpose.FakeDropout)
        );
        var real = Discriminate(realCall, tensors.Augment(reals, rows => rows, real: true), tensors.Conditions);
        var fake = Discriminate(fakeCall, fakes, Judged(tensors.Conditions));
        Tensor?[] sums =
        [
            MultiScaleLoss.Sum(real.Logits, adversarial.Real),
            MultiScaleLoss.Sum(fake.Logits, adversarial.Fake),
            Count(reals),
            Count(fakes),
            config.R1 > 0 ? GradientPenalty.Sum(real.Logits, reals) : null,
            tensors.RealShares is { } shares ? PenalizeMixtures(tensors, tensors.Rows.Queries(images), shares) : null,
            .. _own.Sums(tensors.ForLosses(images, fake, real))?.unbind() ?? [],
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
        return
        [
            new(LossName, 1, means.sum()),
            .. _penalties.Select(
                (penalty, i) =>
                    new LossTerm(penalty.Name, penalty.Weight, Layers.Mean(statistics[Slopes + i], statistics[Counts]))
            ),
            .. _own.Terms(statistics),
        ];
    }

    /// <summary>Returns the sum of WGAN-GP's penalties. This call of the discriminator doesn't change its buffers.</summary>
    private Tensor PenalizeMixtures(ShardTensors tensors, Tensor generated, Tensor shares)
    {
        var mixed = generated.to(shares.dtype).lerp(tensors.Reals, shares).requires_grad_();
        var seen = tensors.Augment(mixed, rows => rows, real: true);
        var judged = Discriminate(tensors.NewCall(StreamPurpose.MixedDropout), seen, tensors.Conditions);
        return GradientPenalty.SumAroundOne(judged.Logits, mixed);
    }

    private Judgement Discriminate(CallBuffers call, Tensor images, Tensor conditions) =>
        networks
            .Discriminator.Forward(networks.DiscriminatorParameters.Leaves, call, images, conditions)
            .ForRows(rows => rows);
}
