using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan.Alternating;

/// <summary>
/// Trains the generator, and with it the layer that estimates latents. The discriminator was updated before and doesn't change here. The contrastive
/// term compares queries, positives and negatives, and the gradient reaches the generator through all of them. All other terms ignore positives and
/// negatives: they use the images of the queries and, if there are any, of the second latents. With image pairs, the loss also includes the distance
/// between a query's image and its target.
/// </summary>
internal sealed class GeneratorUpdate(GanTask task, AlternatingNetworks networks, Func<int, ShardTensors> shards)
    : ContrastiveUpdate(task)
{
    private const int AdversarialSum = 0,
        Judged = 1,
        TargetDistance = 2;

    private int Diversity => Config.Paired is null ? 2 : 4;

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [.. new[] { networks.GeneratorParameters, networks.LatentHead }.OfType<FlatTensors>()];

    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
        Torch.RunningStatistics.CreateList(networks.GeneratorStatistics, calls: 1);

    public override int StatisticsLength => Diversity + Task.Terms.Length;

    protected override int FeatureLength => networks.Heads.FeatureLength;

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var output = Discriminate(tensors);
        return new ShardOutput(
            tensors.Rows.HoldsQueries ? Statistics(tensors, output) : null,
            tensors.Rows.Contrasted > 0 ? Features(tensors.Rows.Contrast(output.Trunk)) : null,
            [.. new[] { tensors.GeneratorStatistics }.OfType<FlatTensors>()]
        );
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics) =>
        [
            new("loss_adv", 1, Layers.Mean(statistics[AdversarialSum], statistics[Judged])),
            .. Config.Paired is { } paired ? [TargetTerm(statistics, paired.LambdaL1)] : (LossTerm[])[],
            .. Task.Terms.Losses(statistics.narrow(0, Diversity, Task.Terms.Length)),
        ];

    private static LossTerm TargetTerm(Tensor statistics, double weight) =>
        new("loss_l1", weight, Layers.Mean(statistics[TargetDistance], statistics[TargetDistance + 1]));

    private DiscriminatorOutput Discriminate(ShardTensors tensors)
    {
        var augmentation = tensors.DrawAugmentation(real: false);
        return networks.Discriminator.Forward(
            networks.DiscriminatorParameters.Constants,
            tensors.NewCall(),
            augmentation.Apply(tensors.Images, tensors.Rows),
            tensors.Rows.Expand(augmentation.ApplyToConditions(tensors.Conditions))
        );
    }

    private Tensor Statistics(ShardTensors tensors, DiscriminatorOutput output)
    {
        var rows = tensors.Rows;
        var judged = output.ForRows(rows.DiscriminatorRows);
        var adversarialSum = stack([
            MultiScaleLoss.Sum(judged.Logits, Task.Adversarial.Generator),
            Layers.Number(tensors.Images, judged.Logits.shape[0]),
        ]);
        var codes = rows.DiscriminatorRows(tensors.Latents);
        var sums = Task.Terms.Sums(
            new ShardSamples(
                codes,
                code => (rows.Code(tensors.Images, code), rows.Code(tensors.Latents, code)),
                () => (FeatureHeads.EstimateLatents(networks.LatentHead!.Leaves, judged.Trunk), codes)
            )
        );
        Tensor?[] parts =
        [
            adversarialSum,
            Config.Paired is null ? null : Distance.SumAndCount(rows.Queries(tensors.Images), tensors.Reals),
            sums,
        ];
        return parts.OfType<Tensor>().ToArray() is [var only] ? only : cat([.. parts.OfType<Tensor>()]);
    }

    private Tensor Features(Tensor trunk) =>
        Normalize(networks.Heads.Features(networks.FrozenHead?.Constants ?? new Dictionary<string, Tensor>(), trunk));
}
