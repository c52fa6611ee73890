using DivCo.Protocol;
using DivCo.Training.Tasks.ClassConditional;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

/// <summary>
/// The only update of CycleGAN. It trains all four networks at once, because the published step computes all gradients from the same images and
/// weights. Each loss is the sum of its means in both directions. Translations back, and those of the identity loss, use latent 0.
/// </summary>
/// <param name="directions">The networks, by the domain that they translate to.</param>
internal sealed class CycleUpdate(GanTask task, DomainBatches batches, CycleDirection[] directions)
    : ContrastiveUpdate(task, directions: 2)
{
    // Positions in the statistics of a direction. The sums of the diversity terms follow, and then the user's losses of each network.
    private const int Adversarial = 0,
        Cycle = 1,
        Identity = 2,
        Real = 3,
        Fake = 4,
        Diversity = 5;

    private readonly Dictionary<(int Shard, FlatTensors Buffers), FlatTensors> _changes = [];

    public override string LossName => MetricNames.LossG;

    public override IReadOnlyList<FlatTensors> Trained { get; } =
    [.. directions.SelectMany(one => new[] { one.GeneratorParameters, one.DiscriminatorParameters })];

    /// <summary>A generator's buffers change in its translation of real images, and a discriminator's when it judges these translations.</summary>
    public override IReadOnlyList<RunningStatistics> RunningStatistics { get; } =
    [
        .. directions
            .SelectMany(one => new[] { one.GeneratorBuffers, one.DiscriminatorBuffers })
            .SelectMany(buffers => Torch.RunningStatistics.CreateList(buffers, calls: 1)),
    ];

    public override int StatisticsLength => 2 * (GeneratorSums + Own(directions[0], "discriminator").Length);

    private int GeneratorSums => Diversity + Task.Terms.Length + Own(directions[0], "generator").Length;

    protected override int FeatureLength =>
        directions.Max(one => (int)one.Discriminator.TrunkShape.Aggregate((a, b) => a * b));

    public override ShardOutput Forward(int shard)
    {
        var inputs = Task.Inputs.GetOrCreate(("batch", shard), step => Fill(step, shard));
        var (a, b) = (Forward(directions[0], inputs, shard), Forward(directions[1], inputs, shard));
        return new ShardOutput(
            a.Sums is null ? null : cat([a.Sums, b.Sums!]),
            a.Features is null ? null : cat([a.Features, b.Features!], 1).flatten(0, 1),
            [.. RunningStatistics.Select(buffers => _changes[(shard, buffers.Tensors)])]
        );
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var (halves, weights) = (statistics.chunk(2), Config.Unpaired!);
        var both = Layers.Add(halves[0], halves[1]);
        LossTerm[] identity = [new(MetricNames.LossIdentity, weights.IdentityWeight, both[Identity])];
        LossTerm[] ofDiscriminators =
        [
            new(MetricNames.LossD, 0.5, Layers.Add(both[Real], both[Fake])),
            .. Own(directions[0], "discriminator").Terms(both),
        ];
        return
        [
            new(MetricNames.LossAdv, 1, both[Adversarial]),
            new(MetricNames.LossCycle, weights.LambdaL1, both[Cycle]),
            .. weights.LambdaIdentity > 0 ? identity : [],
            .. Task.Terms.Losses(Array.ConvertAll(halves, sums => sums.narrow(0, Diversity, Task.Terms.Length))),
            .. Own(directions[0], "generator").Terms(both.narrow(0, 0, GeneratorSums)),
            .. ofDiscriminators.Select(term => term with { Loss = MetricNames.LossD }),
        ];
    }

    /// <param name="inputs">The images of A, those of B, and the latents.</param>
    /// <returns>The statistics, and the features that the contrastive term compares, [blocks, conditions, F]. Null if the shard has none.</returns>
    private (Tensor? Sums, Tensor? Features) Forward(CycleDirection there, Tensor[] inputs, int shard)
    {
        var (back, rows) = (directions[1 - (int)there.Target], Task.RowsOf(shard));
        var (sources, reals, latents) = (inputs[(int)back.Target], inputs[(int)there.Target], inputs[2]);
        var images = Translate(there, StreamPurpose.GeneratorDropout, rows.Expand(sources), latents);
        var output = Judge(there.DiscriminatorParameters.Constants, StreamPurpose.JudgementDropout, images);
        var features =
            rows.Contrasted > 0
                ? ToVectors(rows.Contrast(output.Trunk!)).view(-1, rows.Contrasted, FeatureLength)
                : null;
        if (!rows.HoldsQueries)
        {
            return (null, features);
        }

        var (queries, zeros) = (rows.Queries(images), zeros_like(rows.Queries(latents)));
        var (judged, fakes) = (output.ForRows(rows.DiscriminatorRows), rows.DiscriminatorRows(images).detach());
        var real = Judge(there.DiscriminatorParameters.Leaves, StreamPurpose.RealDropout, reals).ForRows(all => all);
        var fake = Judge(there.DiscriminatorParameters.Leaves, StreamPurpose.FakeDropout, fakes).ForRows(all => all);
        var sums = stack([
            MultiScaleLoss.Sum(judged.Logits, Task.Adversarial.Generator),
            Distance.Sum(Translate(back, StreamPurpose.CycleDropout, queries, zeros), sources),
            Config.Unpaired!.LambdaIdentity > 0
                ? Distance.Sum(Translate(there, StreamPurpose.IdentityDropout, reals, zeros), reals)
                : Layers.Number(reals, 0),
            MultiScaleLoss.Sum(real.Logits, Task.Adversarial.Real),
            MultiScaleLoss.Sum(fake.Logits, Task.Adversarial.Fake),
        ]);
        double values = Task.Grid.Data * reals.NumberOfElements,
            generated = Task.Grid.Data * fakes.shape[0];
        Tensor?[] parts =
        [
            sums / Layers.Numbers(sums, [generated, values, values, Config.BatchSize, generated]),
            Task.Terms.Sums(new(latents, code => (rows.Code(images, code), rows.Code(latents, code)), NoEstimates)),
            Own(there, "generator").Sums(ForLosses(queries, judged, real.Outputs.Select(one => one.detach()))),
            Own(there, "discriminator").Sums(ForLosses(queries.detach(), fake, real.Outputs)),
        ];
        return (cat([.. parts.OfType<Tensor>()]), features);

        Tensor Translate(CycleDirection direction, StreamPurpose call, Tensor given, Tensor codes) =>
            direction.Generator.Forward(
                direction.GeneratorParameters.Leaves,
                NewCall(direction.Generator.Network, direction.GeneratorBuffers, call, direction.Target, shard),
                codes,
                given
            );

        DiscriminatorOutput Judge(IReadOnlyDictionary<string, Tensor> parameters, StreamPurpose call, Tensor given) =>
            there.Discriminator.Forward(
                parameters,
                NewCall(there.Discriminator.Network, there.DiscriminatorBuffers, call, there.Target, shard),
                given,
                conditions: null!
            );

        LossInputs<Tensor> ForLosses(Tensor translated, Judgement judgement, IEnumerable<Tensor> realOutputs) =>
            new(translated, null, sources, rows.Queries(latents))
            {
                GeneratedOutputs = judgement.Outputs.Select(rows.Queries),
                RealOutputs = realOutputs,
            };
    }

    private static (Tensor, Tensor) NoEstimates() => throw new NotSupportedException("CycleGAN has no encoder");

    /// <summary>Returns one vector for each image. Zeros give both directions one length, and don't change inner products.</summary>
    private Tensor ToVectors(Tensor trunk)
    {
        var features = Normalize(trunk.flatten(1));
        return cat([features, features.new_zeros([features.shape[0], FeatureLength - features.shape[1]])], 1);
    }

    /// <summary>Returns the buffers and the random numbers for one call of a network.</summary>
    private CallBuffers NewCall(
        ExportedNetwork network,
        FlatTensors? buffers,
        StreamPurpose call,
        Domain target,
        int shard
    )
    {
        var isFirst = call is StreamPurpose.GeneratorDropout or StreamPurpose.JudgementDropout;
        FlatTensors? changes = null;
        if (isFirst && buffers is not null && !_changes.TryGetValue((shard, buffers), out changes))
        {
            changes = _changes[(shard, buffers)] = Task.Own(new FlatTensors(buffers.Layout, buffers.Device));
        }

        var masks = Task.DrawMasks((call, target, shard), network.RandomLayers, call, shard, step =>
            (2 * step) + (int)target
        );
        return new(buffers, changes, masks ?? []);
    }

    /// <summary>Returns the images of both domains and the latents. A batch has twice as many images as a step needs, so two steps share it.</summary>
    private Tensor[] Fill(int step, int shard)
    {
        var latents = Task.Latents;
        var first = (step % 2 * Config.BatchSize) + latents.FirstOf(shard);
        return
        [
            .. directions.Select(one => batches.Read(one.Target, step / 2, first, latents.Samples)),
            latents.Draw(latents.RowsAt(step, shard), step, shard).Tensor,
        ];
    }

    private OwnLosses Own(CycleDirection direction, string network) => new(direction.Losses, network, Config.BatchSize);
}
