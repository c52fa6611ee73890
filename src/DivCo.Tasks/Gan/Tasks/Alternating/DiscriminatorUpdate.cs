using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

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
    private const string Real = nameof(Real);
    private const string Fake = nameof(Fake);
    private const string Penalty = nameof(Penalty);

    public override string LossName => "loss_d";

    public override IReadOnlyList<FlatTensors> Trained { get; } = [networks.DiscriminatorParameters];

    /// <summary>The running statistics are updated by two calls: one on real and one on generated images.</summary>
    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
        Torch.RunningStatistics.CreateList(networks.DiscriminatorStatistics, calls: 2);

    protected override IReadOnlyList<string> SumNames => config.R1 > 0 ? [Real, Fake, Penalty] : [Real, Fake];

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var images = tensors.Generate().detach();
        var ofFakes = tensors.DrawAugmentation(real: false);
        var ofReals = tensors.DrawAugmentation(real: true);
        var fakes = new Batch(
            ofFakes.Apply(tensors.Rows.DiscriminatorRows(images)),
            Judged(ofFakes.ApplyToConditions(tensors.Conditions)),
            tensors.NewCall(NetworkCall.JudgeFakes)
        );
        var originals = config.R1 > 0 ? tensors.Reals.detach().requires_grad_() : tensors.Reals;
        var reals = new Batch(
            ofReals.Apply(originals),
            ofReals.ApplyToConditions(tensors.Conditions),
            tensors.NewCall(NetworkCall.JudgeReals)
        );
        var (real, fake) = ComputeLogits(reals, fakes);
        List<NamedSum> sums =
        [
            new(Real, MultiScaleLoss.Sum(real, adversarial.Real), reals.Rows),
            new(Fake, MultiScaleLoss.Sum(fake, adversarial.Fake), fakes.Rows),
        ];
        if (config.R1 > 0)
        {
            sums.Add(new(Penalty, GradientPenalty.Sum(real, originals), reals.Rows));
        }

        return new ShardOutput(
            Pack(sums),
            Rows: null,
            [.. new[] { reals.Call.Result, fakes.Call.Result }.OfType<FlatTensors>()]
        );

        Tensor Judged(Tensor samples) => LatentRows.Repeat(samples, config.ExtraCode ? 2 : 1);
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> terms = [new(LossName, 1, means[Real] + means[Fake])];
        if (config.R1 > 0)
        {
            terms.Add(new(MetricNames.LossR1, config.R1 / 2, means[Penalty]));
        }

        return terms;
    }

    /// <summary>Judges both batches in one call if possible, which needs half as many operators. The second derivative of R1 only needs the reals.</summary>
    private (Tensor Real, Tensor Fake) ComputeLogits(Batch reals, Batch fakes)
    {
        if (!networks.Discriminator.CanJoinBatches || config.R1 > 0)
        {
            return (ComputeLogits(reals), ComputeLogits(fakes));
        }

        var both = new Batch(cat([reals.Images, fakes.Images]), cat([reals.Conditions, fakes.Conditions]), reals.Call);
        var logits = ComputeLogits(both).split([reals.Rows, fakes.Rows]);
        return (logits[0], logits[1]);
    }

    private Tensor ComputeLogits(Batch batch) =>
        networks
            .Discriminator.Forward(networks.DiscriminatorParameters.Leaves, batch.Call, batch.Images, batch.Conditions)
            .ForRows(rows => rows)
            .Logits;

    /// <summary>The arguments of one call of the discriminator.</summary>
    private sealed record Batch(Tensor Images, Tensor Conditions, CallBuffers Call)
    {
        public long Rows => Images.size(0);
    }
}
