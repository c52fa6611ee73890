using DivCo.Formats;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// The <see cref="DiscriminatorUpdate"/> with whole batches. Real and generated images come in calls of one size, each with every condition once, so
/// the other rows of a call don't give it away.
/// </summary>
/// <param name="turn">Number of the update within the step.</param>
internal sealed class WholeDiscriminatorUpdate(AlternatingTask task, int turn, Func<int, ShardBatches> shards)
    : GanUpdate
{
    private const string Real = nameof(Real);
    private const string Fake = nameof(Fake);
    private const string Penalty = nameof(Penalty);

    private readonly OwnTerms _own = new(task, NetworkRole.Discriminator, step => task.Time(step, turn));

    public override string LossName => MetricNames.LossD;

    public override IReadOnlyList<FlatTensors> Trained { get; } = [task.Networks.DiscriminatorParameters];

    /// <summary>The discriminator's buffers are updated by two calls: one on the real images and one on the queries.</summary>
    public override IReadOnlyList<RunningStatistics> RunningStatistics =>
        field ??= [
            .. Torch.RunningStatistics.CreateList(task.Networks.DiscriminatorStatistics, calls: 2),
            .. _own.RunningStatistics,
        ];

    protected override IReadOnlyList<string> SumNames => field ??= [Real, Fake, Penalty, .. _own.SumNames];

    private double R1 => task.Config.R1;

    public override ShardOutput Forward(int shard)
    {
        var batches = shards(shard);
        var ofReals = batches.Tensors.DrawAugmentation(real: true);
        var ofFakes = batches.Tensors.DrawAugmentation(real: false);

        // A penalty needs the gradient of the logits with respect to their images.
        var originals = Separate(batches.Tensors.Reals).requires_grad_(R1 > 0 || _own.Exist);
        var reals = batches.Judge(ShardBatches.Reals, originals, ofReals, NetworkCall.JudgeReals);
        var fakes = Array.ConvertAll(batches.Judged, batch =>
            batches.Judge(
                batch,
                Separate(batches.Generate(batch)).requires_grad_(_own.Exist),
                ofFakes,
                NetworkCall.JudgeFakes
            )
        );

        FlatTensors[] changes = [.. new[] { reals.Changes, fakes[0].Changes }.OfType<FlatTensors>()];
        var (sums, ofTerms) = _own.Compute(batches, () => reals, fakes, changes);
        var rows = originals.Shape[0];
        if (!_own.AreAdversarial)
        {
            var logits = cat(Array.ConvertAll(fakes, batch => batch.Logits));
            sums.Add(new(Real, MultiScaleLoss.Sum(reals.Logits, task.Adversarial.Real), rows));
            sums.Add(new(Fake, MultiScaleLoss.Sum(logits, task.Adversarial.Fake), logits.Shape[0]));
        }

        if (R1 > 0)
        {
            sums.Add(new(Penalty, GradientPenalty.Sum(reals.Logits, originals), rows));
        }

        return new ShardOutput(Pack(sums), Rows: null, ofTerms is null ? changes : [.. changes, ofTerms]);
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> terms = _own.AreAdversarial ? [] : [new(LossName, 1, means[Real] + means[Fake])];
        if (R1 > 0)
        {
            terms.Add(new(MetricNames.LossR1, R1 / 2, means[Penalty]));
        }

        return [.. terms, .. _own.CreateTerms(means)];
    }

    /// <summary>
    /// Returns images without their graph. The user's terms get a copy, because they may change it in place. The generator's update would see that
    /// change, unless a worker repeats it after a failure.
    /// </summary>
    private Tensor Separate(Tensor images) => _own.Exist ? images.detach().clone() : images.detach();
}
