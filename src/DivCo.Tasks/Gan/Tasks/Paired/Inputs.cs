using DivCo.Engine.Inputs;
using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Paired;

/// <summary>The inputs of a shard in a step, and the images generated from them in one call of the generator.</summary>
/// <param name="Inputs">Conditions, [samples, input channels, H, W].</param>
/// <param name="Targets">[samples, C, H, W].</param>
/// <param name="Rows">Order of the random latents.</param>
/// <param name="Codes">Random latents, [rows, latent dim].</param>
/// <param name="Encoded">
/// Images generated with the latents that the encoder computes from the targets, [samples, C, H, W]. Null if there is no encoder or the shard holds
/// no queries.
/// </param>
/// <param name="Random">Images generated with the random latents, in the order of the latents.</param>
internal sealed record ShardImages(
    Tensor Inputs,
    Tensor Targets,
    LatentRows Rows,
    Tensor Codes,
    Tensor? Encoded,
    Tensor Random
);

/// <summary>
/// The batch of the current step, divided into shards: image pairs, latents, and the images generated from them. For BicycleGAN, a step uses
/// 2 * <c>batch_size</c> pairs, as in the published training. The first half of the pairs provides conditions and their targets. The second half
/// provides only targets, which are the real images for the second discriminator. Pix2pix has no second discriminator, so a step uses
/// <c>batch_size</c> pairs.
/// </summary>
/// <exception cref="TrainingConfigException">The data set has fewer pairs than one step needs.</exception>
internal sealed class ShardBatch(GanTask task, PairedNetworks networks, ImagePairs pairs)
{
    private readonly ShardedSampler _sampler = CreateSampler(task.Config, pairs);
    private readonly AugmentationStream _augmentations = new(task.Config.Seed);

    private int Samples => task.Latents.Samples;

    /// <summary>
    /// Returns the real images for the second discriminator, [samples, C, H, W]. They are targets of pairs for which the step generates no images.
    /// </summary>
    public Tensor OtherTargets(int shard) => Copy(task.Config.BatchSize + task.Latents.FirstOf(shard)).Targets;

    /// <summary>
    /// Runs the generator on the shard's conditions and latents. If the shard holds the queries of its slice, also runs the encoder and adds the KL
    /// divergence of the encoded latents to <paramref name="sums"/>.
    /// </summary>
    public ShardImages Generate(int shard, List<NamedSum> sums)
    {
        var (inputs, targets) = Copy(task.Latents.FirstOf(shard));
        var rows = task.RowsOf(shard);
        var codes = task.DrawLatents(task.Latents, shard);
        var encoded = networks.Encoder is not null && rows.HoldsQueries ? Encode(targets, shard, sums) : null;
        var conditions = rows.Expand(inputs);
        var images = networks.Generator.Forward(
            networks.GeneratorParameters.Leaves,
            encoded is null ? conditions : cat([inputs, conditions], 0),
            encoded is null ? codes : cat([encoded, codes], 0)
        );
        if (encoded is null)
        {
            return new ShardImages(inputs, targets, rows, codes, null, images);
        }

        var parts = images.split([Samples, codes.Shape[0]]);
        return new ShardImages(inputs, targets, rows, codes, parts[0], parts[1]);
    }

    /// <inheritdoc cref="GanTask.ListRows"/>
    public IEnumerable<(int Stream, int Index)> ListRows(int step, int position) =>
        _sampler.Batch(step).ToArray().Chunk(task.Config.BatchSize).Select(half => (0, half[position]));

    /// <summary>Returns all pairs of a step.</summary>
    /// <param name="step">Number of completed steps.</param>
    public static IEnumerable<DrawnRow> ListRows(TrainingConfig config, ImagePairs pairs, int step) =>
        CreateSampler(config, pairs).Batch(step).ToArray().Select((index, at) => new DrawnRow(step, at, [index]));

    private static ShardedSampler CreateSampler(TrainingConfig config, ImagePairs pairs)
    {
        var step = BuiltInGan.Of(config).Scheme == GanScheme.Pix2Pix ? config.BatchSize : 2 * config.BatchSize;
        return step <= pairs.Count
            ? new ShardedSampler(config.Seed, pairs.Count, step)
            : throw new TrainingConfigException(
                $"trial.batch_size: a step with {CountText.Format(config.BatchSize, "condition")} needs {CountText.Format(step, "pair")}, but {pairs.Name} has {pairs.Count}; lower batch_size."
            );
    }

    private Tensor Encode(Tensor targets, int shard, List<NamedSum> sums)
    {
        var noise = task.DrawNoise(StreamPurpose.PosteriorNoise, task.Grid.SliceOf(shard), index: 0, task.LatentDim);
        var (mean, logVariance) = networks.Encoder!.Forward(networks.EncoderParameters!.Leaves, targets);
        sums.Add(new(Quantity.Divergence, GaussianPrior.Divergence(mean, logVariance), targets.Shape[0]));
        return GaussianPrior.Sample(mean, logVariance, noise);
    }

    /// <param name="first">Position of the shard's first pair among the pairs of the step.</param>
    /// <returns>Conditions [samples, input channels, H, W] and targets [samples, C, H, W].</returns>
    private (Tensor Inputs, Tensor Targets) Copy(int first)
    {
        var images = task.Inputs.GetOrCreate(("pairs", first), step => Copy(step, first));
        return (images[0], images[1]);
    }

    private Tensor[] Copy(int step, int first)
    {
        var inputs = new HostTensor<float>([Samples, .. pairs.ConditionShape]);
        var targets = new HostTensor<float>([Samples, .. pairs.ImageSize.Shape(pairs.Channels)]);
        for (var i = 0; i < Samples; i++)
        {
            var source = task.FindSource(step, first + i);
            pairs.CopyPair(
                _sampler.Batch(source)[first + i],
                _augmentations.Draw(source, first + i),
                inputs.Values.Slice(i * pairs.InputLength, pairs.InputLength),
                targets.Values.Slice(i * pairs.ImageLength, pairs.ImageLength)
            );
        }

        return [inputs.Tensor, targets.Tensor];
    }
}
