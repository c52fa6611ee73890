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
        var fakes = ofFakes.Apply(tensors.Rows.DiscriminatorRows(images));
        var reals = config.R1 > 0 ? tensors.Reals.detach().requires_grad_() : tensors.Reals;
        var realCall = tensors.NewCall(NetworkCall.JudgeReals);
        var fakeCall = tensors.NewCall(NetworkCall.JudgeFakes);
        var real = Discriminate(realCall, ofReals.Apply(reals), ofReals.ApplyToConditions(tensors.Conditions));
        var fake = Discriminate(fakeCall, fakes, Judged(ofFakes.ApplyToConditions(tensors.Conditions)));
        List<NamedSum> sums =
        [
            new(Real, MultiScaleLoss.Sum(real.Logits, adversarial.Real), reals.Shape[0]),
            new(Fake, MultiScaleLoss.Sum(fake.Logits, adversarial.Fake), fakes.Shape[0]),
        ];
        if (config.R1 > 0)
        {
            sums.Add(new(Penalty, GradientPenalty.Sum(real.Logits, reals), reals.Shape[0]));
        }

        return new ShardOutput(
            Pack(sums),
            Rows: null,
            [.. new[] { realCall.Result, fakeCall.Result }.OfType<FlatTensors>()]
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

    private Judgement Discriminate(CallBuffers call, Tensor images, Tensor conditions) =>
        networks
            .Discriminator.Forward(networks.DiscriminatorParameters.Leaves, call, images, conditions)
            .ForRows(rows => rows);
}
