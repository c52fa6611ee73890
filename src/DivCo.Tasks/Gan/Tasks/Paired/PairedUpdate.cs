using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Paired;

/// <summary>
/// The only update of the paired task. It trains all networks at once, because BicycleGAN computes all gradients from the same images and weights.
/// Each loss term trains only some of the networks: the generator's terms don't train the discriminators, and the discriminators' terms don't train
/// the generator. Latent regression and the contrastive term don't train the encoder. Otherwise, encoder and generator could learn to hide the latent
/// in the images.
/// </summary>
internal sealed class PairedUpdate(GanTask task, PairedNetworks networks, ShardBatch batch) : ContrastiveUpdate(task)
{
    private const string DiscriminatorLoss = "loss_d";
    private readonly AdversarialTerms _adversarialTerms = new(task, networks);

    public override string LossName => "loss_g";

    public override IReadOnlyList<FlatTensors> Trained => Task.State;

    protected override IReadOnlyList<string> SumNames { get; } = [.. Quantity.All, .. task.Terms.ListSumNames()];

    private bool ComparesMeans =>
        HasSliceTerm
        && Config.Paired!.Encoder switch
        {
            PairedEncoder.Vae => true,
            PairedEncoder.Generator => false,
        };

    protected override int FeatureLength => ComparesMeans ? Config.Model.LatentDim : networks.Generator.FeatureLength;

    public override ShardOutput Forward(int shard)
    {
        using var scope = NewDisposeScope();
        List<NamedSum> sums = [];
        var images = batch.Generate(shard, sums);
        var order = images.Rows;
        if (order.HoldsQueries)
        {
            var judged = order.DiscriminatorRows(images.Random);
            var reconstructed = images.Encoded ?? order.Queries(images.Random);
            sums.Add(Distance.Sum(Quantity.TargetDistance, reconstructed, images.Targets));
            _adversarialTerms.Add(shard, images, judged, () => batch.OtherTargets(shard), sums);
        }

        var found = Task.Terms.SummedTerms.Any(term => term.Objective.EstimatesLatents)
            ? EstimateLatents(images.Random)
            : null;
        var samples = new ShardSamples(order.HoldsQueries ? Code : null, () => (found!, images.Codes));
        sums.AddRange(Task.Terms.Sums(samples));
        var rows = order.Contrasted > 0 ? Normalize(Features(images, found)) : null;
        return new ShardOutput(Pack(sums)?.MoveToOuterDisposeScope(), rows?.MoveToOuterDisposeScope(), []);

        (Tensor Images, Tensor Latents) Code(int code) =>
            (order.Code(images.Random, code), order.Code(images.Codes, code));
    }

    protected override IReadOnlyList<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means)
    {
        List<LossTerm> losses =
        [
            new("loss_adv", 1, Sum(Quantity.EncodedCost, Quantity.RandomCost)),
            new("loss_l1", Config.Paired!.LambdaL1, means[Quantity.TargetDistance]),
            new(DiscriminatorLoss, 1, Sum(Quantity.Real, Quantity.OtherReal) + Sum(Quantity.Fake, Quantity.RandomFake))
            {
                Loss = DiscriminatorLoss,
            },
        ];
        if (networks.Encoder is not null)
        {
            losses.Add(new("loss_kl", Config.Paired!.LambdaKl, means[Quantity.Divergence]));
        }

        return [.. losses, .. Task.Terms.Losses(means)];

        Tensor Sum(string first, string ofSecondDiscriminator) =>
            networks.RandomDiscriminator is null ? means[first] : means[first] + means[ofSecondDiscriminator];
    }

    /// <summary>Estimates the latents of images. The encoder's parameters are constants here, so the encoder gets no gradient.</summary>
    private Tensor EstimateLatents(Tensor images) =>
        networks.Encoder!.Forward(networks.EncoderParameters!.Constants, images).Mean;

    /// <param name="found">The estimated latents of all images. Null if no other term has needed them.</param>
    private Tensor Features(ShardImages images, Tensor? found)
    {
        var order = images.Rows;
        if (!ComparesMeans)
        {
            return networks.Generator.Features(networks.GeneratorParameters.Constants, order.Contrast(images.Random));
        }

        return found is null ? EstimateLatents(order.Contrast(images.Random)) : order.Contrast(found);
    }
}
