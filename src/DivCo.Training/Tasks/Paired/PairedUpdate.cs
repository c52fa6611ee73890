using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Paired;

/// <summary>
/// The only update of the paired task. It trains all networks at once, because BicycleGAN computes all gradients from the same images and weights.
/// Each loss term trains only some of the networks: the generator's terms don't train the discriminators, and the discriminators' terms don't train
/// the generator. Latent regression and the contrastive term don't train the encoder. Otherwise, encoder and generator could learn to hide the latent
/// in the images.
/// </summary>
internal sealed class PairedUpdate(
    TrainingConfig config,
    PairedNetworks networks,
    ShardBatch batch,
    DiversityTerms terms,
    OwnLosses own
) : GanUpdate
{
    private const string DiscriminatorLoss = "loss_d";
    private readonly AdversarialTerms _adversarialTerms = new(networks, new AdversarialLoss(config.Adversarial));

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained => networks.State;

    public override int StatisticsLength => ShardSums.Length + terms.Length + own.Length;

    public override ContrastiveLoss? Contrast => terms.Contrast;

    public override double ContrastShare => batch.ContrastShare;

    public override bool Includes(ShardGrid grid, int shard) => batch.HoldsQueries(shard) || HasSliceTerm;

    public override int RowsLength(int shard) => batch.RowsOf(shard).ContrastCount * FeatureLength;

    private bool ComparesMeans => HasSliceTerm && config.Paired!.Encoder == PairedEncoder.Vae;

    private int FeatureLength => ComparesMeans ? config.Model.LatentDim : networks.Generator.FeatureLength;

    public override ShardOutput Forward(int shard)
    {
        using var scope = NewDisposeScope();
        var sums = new ShardSums();
        var images = batch.Generate(shard, sums);
        var order = images.Rows;
        if (order.HoldsQueries)
        {
            var judged = order.DiscriminatorRows(images.Random);
            var distance = Distance.Sum(images.Encoded ?? order.Queries(images.Random), images.Targets);
            sums.Add(Quantity.TargetDistance, distance, images.Targets.NumberOfElements);
            _adversarialTerms.Add(images, judged, () => batch.OtherTargets(shard), sums);
        }

        Tensor? found = null;
        var diversity = terms.Sums(
            new ShardSamples(images.Codes, order.HoldsQueries ? Code : null, () => (Found(), images.Codes))
        );
        var rows = order.Contrasted > 0 ? Features(images, Found) : null;
        var statistics =
            sums.IsEmpty && !terms.EstimatesLatents ? null
            : diversity is null ? sums.ToVector(images.Codes)
            : cat([sums.ToVector(images.Codes), diversity]);
        if (statistics is not null && own.Length > 0)
        {
            statistics = cat([
                statistics,
                order.HoldsQueries ? own.Sums(images.ForLosses())! : statistics.new_zeros([own.Length], float64),
            ]);
        }

        return new ShardOutput(statistics?.MoveToOuterDisposeScope(), rows?.MoveToOuterDisposeScope(), []);

        (Tensor Images, Tensor Latents) Code(int code) =>
            (order.Code(images.Random, code), order.Code(images.Codes, code));

        // Estimates the latents of the images. The encoder's parameters are constants here, so the encoder gets no gradient.
        Tensor Found() =>
            found ??= networks.Encoder!.Forward(networks.EncoderParameters!.Constants, images.Random).Mean;
    }

    public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics)
    {
        var means = ShardSums.Means(statistics);
        List<LossTerm> losses =
        [
            new("loss_adv", 1, Sum(Quantity.EncodedCost, Quantity.RandomCost)),
            new("loss_l1", config.Paired!.LambdaL1, means[(int)Quantity.TargetDistance]),
            new(
                DiscriminatorLoss,
                1,
                Layers.Add(Sum(Quantity.Real, Quantity.OtherReal), Sum(Quantity.Fake, Quantity.RandomFake))
            )
            {
                Loss = DiscriminatorLoss,
            },
        ];
        if (networks.Encoder is not null)
        {
            losses.Add(new("loss_kl", config.Paired!.LambdaKl, means[(int)Quantity.Divergence]));
        }

        return
        [
            .. losses,
            .. terms.Losses(statistics.narrow(0, ShardSums.Length, terms.Length)),
            .. own.Terms(statistics),
        ];

        Tensor Sum(Quantity first, Quantity ofSecondDiscriminator) =>
            networks.RandomDiscriminator is null
                ? means[(int)first]
                : Layers.Add(means[(int)first], means[(int)ofSecondDiscriminator]);
    }

    public override LossTerm? SliceTerm(Tensor statistics, Tensor rows) =>
        terms.Contrast?.CreateTerm(rows, ShardSums.CountOf(statistics, Quantity.Real));

    private Tensor Features(ShardImages images, Func<Tensor> found)
    {
        var features = ComparesMeans
            ? images.Rows.Contrast(found())
            : networks.Generator.Features(networks.GeneratorParameters.Constants, images.Rows.Contrast(images.Random));
        return config.FeatureNorm ? FeatureNormalization.Apply(features) : features;
    }
}
