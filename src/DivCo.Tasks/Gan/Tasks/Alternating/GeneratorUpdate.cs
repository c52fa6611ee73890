using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// Trains the generator, and with it the layer that estimates latents. The discriminator was updated before and doesn't change here. The contrastive
/// term compares queries, positives and negatives, and the gradient reaches the generator through all of them. All other terms ignore positives and
/// negatives: they use the images of the queries and, if there are any, of the second latents. With image pairs, the loss also includes the distance
/// between a query's image and its target.
/// </summary>
internal sealed class GeneratorUpdate(GanTask task, AlternatingNetworks networks, Func<int, ShardTensors> shards)
    : ContrastiveUpdate(task)
{
    private const string Adversarial = nameof(Adversarial);
    private const string TargetDistance = nameof(TargetDistance);

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [.. new[] { networks.GeneratorParameters, networks.LatentHead }.OfType<FlatTensors>()];

    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
        Torch.RunningStatistics.CreateList(networks.GeneratorStatistics, calls: 1);

    protected override IReadOnlyList<string> SumNames { get; } =
        task.Config.Paired is null
            ? [Adversarial, .. task.Terms.ListSumNames()]
            : [Adversarial, TargetDistance, .. task.Terms.ListSumNames()];

    protected override int FeatureLength => networks.Heads.FeatureLength;

    public override ShardOutput Forward(int shard)
    {
        var tensors = shards(shard);
        var seen = ChooseSeenRows(tensors.Rows);
        var output = Discriminate(tensors, seen);
        return new ShardOutput(
            tensors.Rows.HoldsQueries ? Pack(Sums(tensors, output)) : null,
            tensors.Rows.Contrasted > 0 ? Features(seen.Contrast(output.Trunk)) : null,
            [.. new[] { tensors.GeneratorStatistics }.OfType<FlatTensors>()]
        );
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> terms = [new("loss_adv", 1, means[Adversarial])];
        if (Config.Paired is { } paired)
        {
            terms.Add(new("loss_l1", paired.LambdaL1, means[TargetDistance]));
        }

        return [.. terms, .. Task.Terms.Losses(means)];
    }

    /// <summary>Returns the rows that go through the discriminator. No term reads its result for second codes that it doesn't judge.</summary>
    private LatentRows ChooseSeenRows(LatentRows all) =>
        all.Second == SecondCode.Compared && !networks.MixesRows ? all with { Second = SecondCode.None } : all;

    private DiscriminatorOutput Discriminate(ShardTensors tensors, LatentRows rows)
    {
        var images = rows == tensors.Rows ? tensors.Generate() : tensors.Generate().narrow(0, 0, rows.Count);
        var augmentation = tensors.DrawAugmentation(real: false);
        return networks.Discriminator.Forward(
            networks.DiscriminatorParameters.Constants,
            tensors.NewCall(NetworkCall.JudgeForGenerator),
            augmentation.Apply(images, rows),
            rows.Expand(augmentation.ApplyToConditions(tensors.Conditions))
        );
    }

    private List<NamedSum> Sums(ShardTensors tensors, DiscriminatorOutput output)
    {
        var rows = tensors.Rows;
        var images = tensors.Generate();
        var judged = output.ForRows(rows.DiscriminatorRows);
        var adversarial = MultiScaleLoss.Sum(judged.Logits, Task.Adversarial.Generator);
        var codes = rows.DiscriminatorRows(tensors.Latents);
        var samples = new ShardSamples(
            code => (rows.Code(images, code), rows.Code(tensors.Latents, code)),
            () => (FeatureHeads.EstimateLatents(networks.LatentHead!.Leaves, judged.Trunk), codes)
        );
        List<NamedSum> sums = [new(Adversarial, adversarial, judged.Logits.Shape[0]), .. Task.Terms.Sums(samples)];
        if (Config.Paired is not null)
        {
            sums.Add(Distance.Sum(TargetDistance, rows.Queries(images), tensors.Reals));
        }

        return sums;
    }

    private Tensor Features(Tensor trunk) => Normalize(networks.ComputeFeatures(trunk));
}
