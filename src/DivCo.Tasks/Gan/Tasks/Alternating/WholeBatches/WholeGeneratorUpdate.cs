using DivCo.Collectives.Shards;
using DivCo.Formats;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>The <see cref="GeneratorUpdate"/> with whole batches. The queries, the second codes, the positives and each negative have their own calls.</summary>
internal sealed class WholeGeneratorUpdate(AlternatingTask task, Func<int, ShardBatches> shards)
    : ContrastiveUpdate(task)
{
    private const string Adversarial = nameof(Adversarial);
    private const string TargetDistance = nameof(TargetDistance);

    private readonly AlternatingNetworks _networks = task.Networks;
    private readonly OwnTerms _own = new(task, NetworkRole.Generator, step => step);

    public override string LossName => MetricNames.LossG;

    public override IReadOnlyList<FlatTensors> Trained =>
        field ??= [.. new[] { _networks.GeneratorParameters, _networks.LatentHead }.OfType<FlatTensors>()];

    public override IReadOnlyList<RunningStatistics> RunningStatistics =>
        field ??= [
            .. Torch.RunningStatistics.CreateList(_networks.GeneratorStatistics, calls: 1),
            .. _own.RunningStatistics,
        ];

    protected override IReadOnlyList<string> SumNames =>
        field ??= [Adversarial, TargetDistance, .. Task.Terms.ListSumNames(), .. _own.SumNames];

    protected override int FeatureLength => _networks.Heads.FeatureLength;

    /// <summary>Only the call for the queries changes the generator's buffers.</summary>
    public override bool ChangesBuffers(ShardGrid grid, int shard) => grid.NegativeOf(shard) == 0;

    public override ShardOutput Forward(int shard)
    {
        var batches = shards(shard);
        var augmentation = batches.Tensors.DrawAugmentation(real: false);
        if (!batches.Tensors.Rows.HoldsQueries)
        {
            return AddFeatures(new(Statistics: null, Rows: null, []), batches, augmentation, ofQueries: []);
        }

        var fakes = Array.ConvertAll(batches.Judged, batch =>
            batches.Judge(batch, batches.Generate(batch), augmentation, NetworkCall.JudgeForGenerator)
        );
        FlatTensors[] changes = batches.GeneratorChanges is { } made ? [made] : [];
        var (sums, ofTerms) = _own.Compute(batches, JudgeReals, fakes, changes);
        sums.AddRange(Sums(batches, fakes));
        var output = new ShardOutput(Pack(sums), Rows: null, ofTerms is null ? changes : [.. changes, ofTerms]);
        return batches.Compared is [] ? output : AddFeatures(output, batches, augmentation, [Features(fakes[0].Trunk)]);

        JudgedBatch JudgeReals() =>
            batches.Judge(
                ShardBatches.Reals,
                batches.Tensors.Reals,
                batches.Tensors.DrawAugmentation(real: true),
                NetworkCall.JudgeForGenerator
            );
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> terms = _own.AreAdversarial ? [] : [new(MetricNames.LossAdv, 1, means[Adversarial])];
        if (Config.Paired is { } paired)
        {
            terms.Add(new(MetricNames.LossL1, paired.LambdaL1, means[TargetDistance]));
        }

        return [.. terms, .. _own.CreateTerms(means), .. Task.Terms.Losses(means)];
    }

    /// <summary>Returns an output with the features of the shard's positives and negatives. Those that aren't kept lose their graphs at once.</summary>
    private ShardOutput AddFeatures(
        ShardOutput output,
        ShardBatches batches,
        ShardAugmentation augmentation,
        Tensor[] ofQueries
    )
    {
        // Gradients stay enabled for the dropped graphs, because libtorch may choose other kernels without them.
        var dropped = batches.Compared[batches.Kept.Length..];
        var ofDropped = Array.ConvertAll(dropped, batch => Describe(batch, batches.GenerateAnew, keepsGraph: false));
        var ofKept = Array.ConvertAll(batches.Kept, batch => Describe(batch, batches.Generate, keepsGraph: true));
        return output with
        {
            Rows = cat([.. ofQueries, .. ofKept.Select(features => features.detach()), .. ofDropped]),
            Parts =
            [
                .. ofKept.Select<Tensor, Func<Tensor>>(features => () => features),
                .. dropped.Select<int, Func<Tensor>>(batch =>
                    () => Describe(batch, batches.GenerateAnew, keepsGraph: true)
                ),
            ],
        };

        Tensor Describe(int batch, Func<int, Tensor> generate, bool keepsGraph)
        {
            using var scope = NewDisposeScope();
            var (judged, _) = batches.Discriminate(batch, generate(batch), augmentation, NetworkCall.JudgeForGenerator);
            var features = Features(judged.Trunk);
            return (keepsGraph ? features : features.detach()).MoveToOuterDisposeScope();
        }
    }

    private List<NamedSum> Sums(ShardBatches batches, JudgedBatch[] fakes)
    {
        var samples = new ShardSamples(
            code => Pair(code == 0 ? ShardBatches.Queries : ShardBatches.SecondCodes),
            EstimateLatents
        );
        List<NamedSum> sums = [.. Task.Terms.Sums(samples)];
        if (!_own.AreAdversarial)
        {
            var logits = Join(batch => batch.Logits);
            sums.Add(new(Adversarial, MultiScaleLoss.Sum(logits, Task.Adversarial.Generator), logits.Shape[0]));
        }

        if (Config.Paired is not null)
        {
            sums.Add(Distance.Sum(TargetDistance, fakes[0].Images, batches.Tensors.Reals));
        }

        return sums;

        (Tensor, Tensor) Pair(int batch) => (batches.Generate(batch), batches.LatentsOf(batch));

        (Tensor, Tensor) EstimateLatents() =>
            (
                FeatureHeads.EstimateLatents(_networks.LatentHead!.Leaves, Join(batch => batch.Trunk)),
                Join(batch => batches.LatentsOf(batch.Number))
            );

        Tensor Join(Converter<JudgedBatch, Tensor> select) => cat(Array.ConvertAll(fakes, select));
    }

    private Tensor Features(Tensor trunk) => Normalize(_networks.ComputeFeatures(trunk));
}
