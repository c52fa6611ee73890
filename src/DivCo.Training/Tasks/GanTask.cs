using DivCo.Collectives.Shards;
using DivCo.Training.Config;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks;

/// <summary>
/// Base class of all training tasks. Every task generates images for given conditions, such as class labels. A task defines its networks, the
/// division of a batch into shards, and the updates of a training step, such as one update of the discriminator and one of the generator.
/// </summary>
/// <param name="device">Device that holds all tensors of the task.</param>
internal abstract class GanTask(ComputeDevice device) : IDisposable
{
    /// <summary>The largest number of rows in a sample picture.</summary>
    public const int LargestPicture = 10;

    private static readonly Scalar _darkest = (-1).ToScalar();

    public ComputeDevice Device => device;

    public abstract ShardGrid Grid { get; }

    /// <summary>Images, labels and noise for the shards of a step.</summary>
    public InputFeed Inputs { get; } = new(device);

    /// <summary>The updates of a step, in the order in which they run.</summary>
    public abstract IReadOnlyList<GanUpdate> Updates { get; }

    /// <summary>All tensors that the task's results depend on: trained parameters, running statistics, and weights that are never trained.</summary>
    public abstract IReadOnlyList<FlatTensors> State { get; }

    /// <summary>The tensors of <see cref="State"/> that are needed to generate images. Training can keep a running average of them.</summary>
    public virtual IReadOnlyList<FlatTensors> Generating => [];

    /// <summary>
    /// Starts a step: the other methods now use the images and latents of this step. Discards everything cached in the previous step.
    /// </summary>
    public abstract void Begin(int step);

    /// <summary>
    /// Returns a number that is the same for steps that launch the same kernels with the same arguments, so that they can share a CUDA graph.
    /// Everything else that depends on the step must come from <see cref="Inputs"/>, as a tensor.
    /// </summary>
    public abstract int KindOf(int step);

    /// <summary>
    /// Returns a function that does part of a later update's work for a shard in advance, and caches the result. The function can run while the ranks
    /// still exchange the gradients of the current update, because the result doesn't depend on the current update. Null if there is nothing to do in
    /// advance.
    /// </summary>
    public virtual Action? Preparation(int shard) => null;

    /// <summary>Discards the values that are cached for a shard between updates. They are computed again on demand.</summary>
    public abstract void Release(int shard);

    /// <summary>Number of conditions for which <see cref="Generate"/> can generate images.</summary>
    public abstract int Conditions { get; }

    /// <summary>
    /// The conditions shown in a sample picture, one for each row. If there are more than ten conditions, ten are selected at equal distances.
    /// </summary>
    public virtual IReadOnlyList<int> PictureConditions => [.. EvenlySpread(Conditions, LargestPicture)];

    /// <summary>Returns a condition as an image, [input channels, H, W] in [-1, 1]. Null if conditions aren't images.</summary>
    public virtual Tensor? ConditionImage(int condition) => null;

    /// <summary>True if conditions are vectors of attributes. Pictures then use the same latents for all, to show what the attributes change.</summary>
    public virtual bool HasAttributes => false;

    public abstract int LatentDim { get; }

    /// <summary>
    /// Generates an image of one condition for each latent. Uses evaluation mode (with running statistics), and creates no autograd graph.
    /// </summary>
    /// <param name="state">
    /// <see cref="State"/>, or a copy of it with the same layouts. The method reads no other tensors, so a copy can be evaluated while training
    /// continues.
    /// </param>
    /// <param name="latents">[latents, latent dim], in host memory.</param>
    /// <param name="input">An image that replaces the condition's own, [1, input channels, H, W]. See <see cref="InputSides"/> for its size.</param>
    /// <returns>[latents, C, H, W] in [-1, 1].</returns>
    public abstract Tensor Generate(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor? input = null
    );

    /// <summary>The heights and widths of inputs that suit the generator. Null if it only takes the size of the training.</summary>
    public virtual (int Least, int Multiple)? InputSides => null;

    /// <summary>Returns the latent that gives a condition's images the look of an image. Null if the task has no encoder for that.</summary>
    /// <param name="image">[1, C, H, W], in the size of the training.</param>
    /// <returns>[1, latent dim].</returns>
    public virtual Tensor? EncodeStyle(int condition, Tensor image) => null;

    public abstract void Dispose();

    /// <summary>
    /// Returns an image for each latent. Large images take several calls. If latents have no elements, all images are equal, so only one is generated.
    /// A generator with a linear output may leave [-1, 1], so the images are clamped.
    /// </summary>
    protected static Tensor GenerateInCalls(ModelConfig model, Tensor latents, Func<Tensor, Tensor> generate)
    {
        var (rows, perCall) = (latents.shape[0], model.CountRowsPerCall((int)latents.shape[0]));
        if (latents.shape[1] == 0)
        {
            return LatentRows.Repeat(Call(latents.narrow(0, 0, 1)), rows);
        }

        return perCall == rows ? Call(latents) : cat(Array.ConvertAll(latents.split(perCall), Call), 0);

        Tensor Call(Tensor part)
        {
            using var scope = NewDisposeScope();
            return generate(part).clamp(_darkest, Layers.One).MoveToOuterDisposeScope();
        }
    }

    /// <summary>Selects up to <paramref name="most"/> of <paramref name="count"/> conditions at equal distances, starting with the first.</summary>
    protected static IEnumerable<int> EvenlySpread(int count, int most) =>
        Enumerable.Range(0, Math.Min(count, most)).Select(row => (int)((long)row * count / Math.Min(count, most)));
}
