using DivCo.Collectives.Shards;
using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Paired;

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
)
{
    /// <summary>The latents of <see cref="Encoded"/>.</summary>
    public Tensor? EncodedCodes { get; init; }

    /// <summary>Returns the inputs of the user's losses. They get the images that should match the targets.</summary>
    public LossInputs<Tensor> ForLosses() =>
        new(Encoded ?? Rows.Queries(Random), Targets, Inputs, EncodedCodes ?? Rows.Queries(Codes));
}

/// <summary>The batch of the current step, divided into shards: image pairs, latents, and the images generated from them.</summary>
internal sealed class ShardBatch(
    TrainingConfig config,
    PairedNetworks networks,
    ImagePairs pairs,
    ShardLatents latents,
    ShardGrid grid,
    InputFeed feed
)
{
    private static readonly Scalar Half = 0.5.ToScalar();

    private readonly ShardPairs _pairs = new(config, pairs, grid, feed);

    /// <summary>Number of samples in a slice. The batch is divided into <c>shards.data</c> slices of equal size.</summary>
    public int Samples => _pairs.Samples;

    /// <summary>Returns true if the shard computes the per-sample loss terms.</summary>
    public bool HoldsQueries(int shard) => latents.HoldsQueries(shard);

    /// <inheritdoc cref="GanUpdate.ContrastShare"/>
    public double ContrastShare => latents.ContrastShareAt(feed.Step);

    /// <summary>Returns the order of the shard's random latents in this step.</summary>
    public LatentRows RowsOf(int shard) => latents.RowsAt(feed.Step, shard);

    /// <summary>
    /// Returns the real images for the second discriminator, [samples, C, H, W]. They are targets of pairs for which the step generates no images.
    /// </summary>
    public Tensor OtherTargets(int shard) => _pairs.OtherTargets(shard);

    /// <summary>
    /// Runs the generator on the shard's conditions and latents. If the shard holds the queries of its slice, also runs the encoder and adds the KL
    /// divergence of the encoded latents to <paramref name="sums"/>.
    /// </summary>
    public ShardImages Generate(int shard, ShardSums sums)
    {
        var (inputs, targets) = _pairs.Conditions(shard);
        var rows = RowsOf(shard);
        var codes = feed.GetOrCreate(("codes", shard), step =>
            [latents.Draw(latents.RowsAt(step, shard), step, shard).Tensor]
        )[0];
        var encoded =
            networks.Encoder is not null && HoldsQueries(shard) ? Encode(targets, _pairs.Noise(shard), sums) : null;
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

        var parts = images.split([Samples, codes.shape[0]]);
        return new ShardImages(inputs, targets, rows, codes, parts[0], parts[1]) { EncodedCodes = encoded };
    }

    private Tensor Encode(Tensor targets, Tensor noise, ShardSums sums)
    {
        var (mean, logVariance) = networks.Encoder!.Forward(networks.EncoderParameters!.Leaves, targets);
        sums.Add(Quantity.Divergence, GaussianPrior.Divergence(mean, logVariance), targets.shape[0]);
        return Layers.Add(mean, noise * logVariance.mul(Half).exp());
    }
}

/// <summary>
/// The images and noise of a shard's samples. For BicycleGAN, a step uses 2 * <c>batch_size</c> pairs, as in the published training. The first half
/// of the pairs provides conditions and their targets. The second half provides only targets, which are the real images for the second discriminator.
/// Pix2pix has no second discriminator, so a step uses <c>batch_size</c> pairs.
/// </summary>
internal sealed class ShardPairs
{
    private readonly TrainingConfig _config;
    private readonly ImagePairs _pairs;
    private readonly ShardGrid _grid;
    private readonly InputFeed _feed;
    private readonly ShardedSampler _sampler;
    private readonly AugmentationStream _augmentations;
    private readonly PhiloxStream _noise;

    /// <exception cref="TrainingConfigException">The data set has fewer pairs than one step needs.</exception>
    public ShardPairs(TrainingConfig config, ImagePairs pairs, ShardGrid grid, InputFeed feed)
    {
        var step = config.Paired!.Architecture == PairedArchitecture.Pix2Pix ? config.BatchSize : 2 * config.BatchSize;
        if (step > pairs.Count)
        {
            throw new TrainingConfigException(
                $"trial.batch_size: a step with {CountText.Format(config.BatchSize, "condition")} needs {CountText.Format(step, "pair")}, but {pairs.Name} has {pairs.Count}; lower batch_size."
            );
        }

        (_config, _pairs, _grid, _feed) = (config, pairs, grid, feed);
        _sampler = new ShardedSampler(config.Seed, pairs.Count, step);
        _augmentations = new AugmentationStream(config.Seed);
        _noise = new PhiloxStream(config.Seed, StreamPurpose.PosteriorNoise);
    }

    /// <summary>Number of samples in a slice of the batch.</summary>
    public int Samples => _config.BatchSize / _grid.Data;

    /// <summary>Returns the conditions for which the shard generates images, and their targets.</summary>
    /// <returns>Conditions [samples, input channels, H, W] and targets [samples, C, H, W].</returns>
    public (Tensor Inputs, Tensor Targets) Conditions(int shard) => Copy(First(shard));

    /// <summary>Returns targets from the second half of the step's pairs, [samples, C, H, W].</summary>
    public Tensor OtherTargets(int shard) => Copy(_config.BatchSize + First(shard)).Targets;

    /// <summary>Returns standard normal noise for each sample, [samples, latent dim].</summary>
    public Tensor Noise(int shard) => _feed.GetOrCreate(("noise", shard), step =>
        {
            var dim = _config.Model.LatentDim;
            var noise = new HostTensor<float>(Samples, dim);
            for (var i = 0; i < Samples; i++)
            {
                LatentAugmentation.DrawNormals(_noise, step, First(shard) + i, 0, noise.Values.Slice(i * dim, dim));
            }

            return [noise.Tensor];
        })[0];

    private int First(int shard) => _grid.SliceOf(shard) * Samples;

    /// <param name="first">Position of the shard's first pair among the pairs of the step.</param>
    private (Tensor Inputs, Tensor Targets) Copy(int first)
    {
        var images = _feed.GetOrCreate(("pairs", first), step => Copy(step, first));
        return (images[0], images[1]);
    }

    private Tensor[] Copy(int step, int first)
    {
        var size = _pairs.ImageSize;
        var inputs = new HostTensor<float>([Samples, .. size.Shape(_pairs.InputChannels)]);
        var targets = new HostTensor<float>([Samples, .. size.Shape(_pairs.Channels)]);
        for (var i = 0; i < Samples; i++)
        {
            _pairs.CopyPair(
                _sampler.Batch(step)[first + i],
                _augmentations.Draw(step, first + i),
                inputs.Values.Slice(i * _pairs.InputLength, _pairs.InputLength),
                targets.Values.Slice(i * _pairs.ImageLength, _pairs.ImageLength)
            );
        }

        return [inputs.Tensor, targets.Tensor];
    }
}
