using DivCo.Engine.Inputs;
using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Unpaired;

/// <summary>
/// The images of one domain that <see cref="AttributePass"/> computes for a slice of the batch. Gradients can flow from them to the encoders and the
/// generator.
/// </summary>
/// <param name="Reals">Original images of the domain, [samples, C, H, W].</param>
/// <param name="Content">Encoded contents of the original images, plus noise, [samples, 4 width, H / 4, W / 4].</param>
/// <param name="Mean">Mean of the attribute distribution that the encoder returns for each original image, [samples, latent dim].</param>
/// <param name="LogVariance">Log variance of the same distributions.</param>
/// <param name="Translated">Images generated from the contents of the other domain's images and the attributes of this domain's images.</param>
/// <param name="Rebuilt">Images generated from the content and the attribute of the same original image. Null if <c>lambda_l1</c> is 0.</param>
/// <param name="Random">
/// Images generated from the contents of the other domain's images and random latents: first with all queries, then with the second codes, if there
/// are any.
/// </param>
/// <param name="Cycled">
/// Reconstructions of <paramref name="Reals"/> from the contents and attributes of the translated images. Null if <c>lambda_l1</c> is 0.
/// </param>
internal sealed record DomainImages(
    Tensor Reals,
    Tensor Content,
    Tensor Mean,
    Tensor LogVariance,
    Tensor Translated,
    Tensor? Rebuilt,
    Tensor Random,
    Tensor? Cycled
)
{
    public IEnumerable<Tensor> Tensors =>
        new[] { Reals, Content, Mean, LogVariance, Translated, Rebuilt, Random, Cycled }.OfType<Tensor>();
}

/// <summary>
/// Selects the images of both domains for each batch. An epoch is one pass over the images of the larger domain, in random order. For each of them,
/// an image of the smaller domain is drawn with replacement. The result depends only on the arguments.
/// </summary>
/// <param name="size">Number of images of each domain in a batch.</param>
/// <exception cref="TrainingConfigException">The larger domain has fewer images than one batch needs.</exception>
internal sealed class DomainSampler(ulong seed, int countA, int countB, int size)
{
    private readonly ShardedSampler _larger =
        size <= Math.Max(countA, countB)
            ? new(seed, Math.Max(countA, countB), size)
            : throw new TrainingConfigException(
                $"trial.batch_size: {CountText.Format(size / 2, "condition")} {CountText.Verb(size / 2, "needs", "need")} {size} images of each domain, but the larger domain has {Math.Max(countA, countB)}; lower batch_size."
            );

    private readonly PhiloxSequence _other = new(seed, StreamPurpose.OtherDomain);

    /// <summary>Returns the index of an image within its domain.</summary>
    /// <param name="batch">Number of the batch, counted from 0 over all epochs.</param>
    public int Index(Domain domain, int batch, int position)
    {
        var count = domain == Domain.A ? countA : countB;
        var isLarger = domain == Domain.A ? countA >= countB : countB > countA;
        return isLarger
            ? _larger.Batch(batch)[position]
            : (int)(PhiloxSequence.ToUniform(_other.Bits(checked((uint)batch), (uint)position, 0, 0)) * count);
    }
}

/// <summary>The images of a trial's batches. A batch has twice as many images of each domain as a step has conditions.</summary>
internal sealed class DomainBatches(TrainingConfig config, ImageDomains dataset)
{
    private readonly DomainSampler _sampler = new(config.Seed, dataset.CountA, dataset.CountB, 2 * config.BatchSize);
    private readonly AugmentationStream _augmentations = new(config.Seed);

    /// <inheritdoc cref="DomainSampler.Index"/>
    public int Index(Domain domain, int batch, int position) => _sampler.Index(domain, batch, position);

    /// <summary>Number of batches in a step. All but the last are for the content discriminator, which uses their first halves.</summary>
    public int PerStep => Math.Max(1, config.Unpaired!.ContentUpdates);

    /// <summary>Returns all images that a step uses, as rows with one image of each domain.</summary>
    /// <param name="step">Number of completed steps.</param>
    public IEnumerable<DrawnRow> ListRows(int step) =>
        from number in Enumerable.Range(0, PerStep)
        let batch = (step * PerStep) + number
        from at in Enumerable.Range(0, number == PerStep - 1 ? 2 * config.BatchSize : config.BatchSize)
        select new DrawnRow(batch, at, [_sampler.Index(Domain.A, batch, at), _sampler.Index(Domain.B, batch, at)]);

    /// <summary>Returns consecutive images of a batch, [count, C, H, W], in host memory.</summary>
    /// <param name="findBatch">Returns the number of the batch for a position.</param>
    public Tensor Read(Domain domain, Func<int, int> findBatch, int first, int count)
    {
        var images = new HostTensor<float>([count, .. dataset.ImageSize.Shape(dataset.Channels)]);
        for (var i = 0; i < count; i++)
        {
            var batch = findBatch(first + i);
            var index = Index(domain, batch, first + i);
            var augmentation = _augmentations.Draw(batch, first + i, (int)domain);
            var image = images.Values.Slice(i * dataset.ImageLength, dataset.ImageLength);
            if (domain == Domain.A)
            {
                dataset.CopyA(index, augmentation, image);
            }
            else
            {
                dataset.CopyB(index, augmentation, image);
            }
        }

        return images.Tensor;
    }
}

/// <summary>One of the two sets of images that the task translates between.</summary>
internal enum Domain
{
    A,
    B,
}

/// <summary>
/// Numbers of the encoders' calls within a step, for the images of one domain. The noise of a call depends on its number. So never change a number.
/// Otherwise, the same trial would get different weights.
/// </summary>
internal static class EncoderCall
{
    /// <summary>Encodes the original images, to translate them.</summary>
    public const int Originals = 0;

    /// <summary>Encodes the translated images, to translate them back.</summary>
    public const int Translations = 1;

    /// <summary>Encodes the original images again, in <see cref="DiversityUpdate"/>.</summary>
    public const int Diversity = 2;

    /// <summary>Encodes the images that only the first update of the content discriminator uses. The later updates have the next numbers.</summary>
    public const int FirstContentUpdate = 3;
}

/// <summary>
/// Images and noise for the shards of a step. They depend only on the step and the sample. So if several shards work on the same sample, all of them
/// get the same images and noise.
/// </summary>
/// <remarks>
/// A batch has twice as many images of each domain as the step has conditions. The first half is translated. The second half provides real images for
/// the discriminators that rate images with random latents.
/// </remarks>
internal sealed class StepInputs(GanTask task, ImageDomains dataset, ContentEncoder encoder)
{
    private readonly DomainBatches _images = new(task.Config, dataset);
    private readonly ShardLatents _judged = task.Latents.OnlyJudged();

    /// <inheritdoc cref="ShardLatents.Samples"/>
    public int Samples => task.Latents.Samples;

    /// <summary>
    /// Number of the last batch of the step, whose images are translated. The earlier batches are used only by the content discriminator.
    /// </summary>
    private int Last => _images.PerStep - 1;

    public int SliceOf(int shard) => task.Grid.SliceOf(shard);

    /// <inheritdoc cref="GanTask.ListRows"/>
    public IEnumerable<(int Stream, int Index)> ListRows(int step, int position) =>
        from number in Enumerable.Range(0, _images.PerStep)
        from half in Enumerable.Range(0, number == Last ? 2 : 1)
        from domain in Enum.GetValues<Domain>()
        select ((int)domain, _images.Index(domain, Batch(step, number), position + (half * task.Config.BatchSize)));

    /// <summary>Returns a shard's real or generated images as the discriminators see them.</summary>
    public Tensor Augment(int shard, Tensor images, bool real) => task.DrawAugmentation(shard, real).Apply(images);

    /// <summary>
    /// Returns the queries of a shard, followed by the second codes if discriminators judge them. Only valid for shards that hold queries.
    /// </summary>
    /// <returns>[samples, latent dim], or [2 * samples, latent dim] with second codes.</returns>
    public Tensor JudgedLatents(int shard) => task.DrawLatents(_judged, shard);

    /// <summary>Returns the images that are translated.</summary>
    /// <returns>[samples, C, H, W].</returns>
    public Tensor Images(Domain domain, int slice) => Images(domain, Last, slice, 0);

    /// <summary>Returns real images for the discriminators that rate images with random latents. Nothing else uses these images.</summary>
    /// <returns>[samples, C, H, W].</returns>
    public Tensor OtherImages(Domain domain, int slice) => Images(domain, Last, slice, task.Config.BatchSize);

    /// <summary>Returns the images that only one update of the content discriminator uses.</summary>
    /// <param name="update">Number of the content update within the step, from 0.</param>
    /// <returns>[samples, C, H, W].</returns>
    public Tensor ContentImages(Domain domain, int update, int slice) => Images(domain, update, slice, 0);

    /// <summary>Returns the noise that is added to the encoded contents of a slice's images.</summary>
    /// <param name="call">One of the constants of <see cref="EncoderCall"/>.</param>
    /// <returns>Standard normal noise in the shape of the contents.</returns>
    public Tensor ContentNoise(Domain domain, int call, int slice)
    {
        var shape = encoder.Size.Shape(encoder.Channels);
        if (!task.Device.KeepsInputs)
        {
            return task.DrawNoise(StreamPurpose.ContentNoise, slice, Index(domain, call), shape);
        }

        var all = task.Cache(shard: null, ("noise", slice), () => DrawOnDevice(slice));
        return all[Index(domain, call)].view([Samples, .. shape]).to(task.Type);
    }

    /// <summary>Returns the noise with which latents are drawn from the encoded attribute distributions of a slice's images.</summary>
    /// <param name="call">One of the constants of <see cref="EncoderCall"/>.</param>
    /// <returns>Standard normal noise, [samples, latent dim].</returns>
    public Tensor AttributeNoise(Domain domain, int call, int slice) =>
        task.DrawNoise(StreamPurpose.PosteriorNoise, slice, Index(domain, call), task.LatentDim);

    /// <summary>Returns the content noise of all calls in this step. All of it is drawn at once, which saves launches.</summary>
    /// <returns>[domains and calls, samples, length], in the order of <see cref="Index"/>.</returns>
    private Tensor DrawOnDevice(int slice)
    {
        using var scope = NewDisposeScope();
        var key = task.Inputs.GetOrCreate(nameof(DeviceNoise), step => [DeviceNoise.CreateKey(task.Config.Seed, step)])[
            0
        ];
        return DeviceNoise
            .Draw(
                key,
                StreamPurpose.ContentNoise,
                slice * Samples,
                Samples,
                indices: 2 * (EncoderCall.FirstContentUpdate + Last),
                length: checked((int)(encoder.Channels * encoder.Size.Pixels))
            )
            .DetachFromDisposeScope();
    }

    /// <summary>Returns the index that selects a call's noise in the random stream.</summary>
    private static int Index(Domain domain, int call) => (2 * call) + (int)domain;

    private int Batch(int step, int number) => checked((step * _images.PerStep) + number);

    private Tensor Images(Domain domain, int number, int slice, int first) =>
        task.DrawInput(("images", domain, number, slice, first), step =>
            _images.Read(
                domain,
                position => Batch(task.FindSource(step, position), number),
                first + (slice * Samples),
                Samples
            )
        );
}
