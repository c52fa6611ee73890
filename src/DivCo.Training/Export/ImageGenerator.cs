using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Export;

/// <summary>
/// Generates images with a trained model in evaluation mode. The same condition, seed and index give the same image, regardless of how many images
/// are requested.
/// </summary>
/// <remarks>Not thread-safe.</remarks>
/// <param name="seed">Seed of the latents. With the trial's own seed, the first sixteen random latents are those of its sample pictures.</param>
public sealed class ImageGenerator(TrainedModel model, ulong seed)
{
    private readonly PhiloxStream _stream = new(seed, StreamPurpose.EvaluationLatent);

    /// <summary>Number of conditions. They are numbered from 0.</summary>
    public int Conditions => model.Task.Conditions;

    /// <summary>Names of the conditions. Null if conditions are images without names.</summary>
    public IReadOnlyList<string>? ConditionNames { get; init; } = (model.Dataset as LabelledImages)?.ClassNames;

    /// <summary>The few conditions that sample pictures show.</summary>
    public IReadOnlyList<int> PictureConditions => model.Task.PictureConditions;

    public int LatentDim => model.Task.LatentDim;

    public int Channels => model.Dataset.Channels;

    public int ImageSize => model.Dataset.ImageSize;

    /// <summary>Draws independent latents from N(0, 1), [count, latent dim].</summary>
    public float[] RandomLatents(int condition, int count)
    {
        var latents = new float[count * LatentDim];
        for (var i = 0; i < count; i++)
        {
            LatentAugmentation.DrawNormals(_stream, 0, condition, i, latents.AsSpan(i * LatentDim, LatentDim));
        }

        return latents;
    }

    /// <summary>
    /// Interpolates between the first two random latents of a condition, [count, latent dim]. Follows the great circle between the two, so that each
    /// point is as likely as a random latent.
    /// </summary>
    public float[] Interpolate(int condition, int count)
    {
        var ends = RandomLatents(condition, 2);
        var (from, to) = (ends[..LatentDim], ends[LatentDim..]);
        var latents = new float[count * LatentDim];
        for (var i = 0; i < count; i++)
        {
            var share = count == 1 ? 0 : (double)i / (count - 1);
            var (first, second) = Weights(from, to, share);
            for (var j = 0; j < LatentDim; j++)
            {
                latents[(i * LatentDim) + j] = (float)((first * from[j]) + (second * to[j]));
            }
        }

        return latents;
    }

    /// <inheritdoc cref="Generate(int, int, ReadOnlySpan{float})"/>
    public float[] Generate(int condition, ReadOnlySpan<float> latents) =>
        Generate(condition, latents.Length / LatentDim, latents);

    /// <summary>Generates images of one condition.</summary>
    /// <param name="count">Number of images. If the model has no latents, all images are equal.</param>
    /// <param name="latents">[count, latent dim].</param>
    /// <returns>[count, C, H, W] in [-1, 1].</returns>
    public float[] Generate(int condition, int count, ReadOnlySpan<float> latents)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)condition, (uint)Conditions, nameof(condition));
        const int rows = FixedSamples.PerCondition;
        TorchRuntime.EnterThread();
        var length = Channels * ImageSize * ImageSize;
        var images = new float[count * length];
        for (var first = 0; first < count; first += rows)
        {
            using var scope = NewDisposeScope();
            var taken = Math.Min(rows, count - first);

            // Always generate the same number of images in a call, because another number would change the last bits of the result.
            var call = new HostTensor<float>(rows, LatentDim);
            call.Values.Clear();
            latents.Slice(first * LatentDim, taken * LatentDim).CopyTo(call.Values);
            var generated = model.Task.Device.Evaluate(() =>
                model.Task.Generate(model.Task.State, condition, model.Task.Device.Upload(call))
            );
            ComputeDevice.Read(generated.narrow(0, 0, taken), images.AsSpan(first * length, taken * length));
        }

        return images;
    }

    /// <summary>Returns a condition as an image, [C, H, W]. Null if conditions aren't images.</summary>
    public float[]? ConditionImage(int condition)
    {
        using var scope = NewDisposeScope();
        return model.Task.ConditionImage(condition) is { } image ? ComputeDevice.Read<float>(image) : null;
    }

    private static (double First, double Second) Weights(float[] from, float[] to, double share)
    {
        var (dot, one, other) = (0.0, 0.0, 0.0);
        for (var i = 0; i < from.Length; i++)
        {
            (dot, one, other) = (
                dot + ((double)from[i] * to[i]),
                one + ((double)from[i] * from[i]),
                other + ((double)to[i] * to[i])
            );
        }

        var angle = Math.Acos(Math.Clamp(dot / Math.Sqrt(one * other), -1, 1));
        return angle is < 1e-6 or > Math.PI - 1e-6
            ? (1 - share, share)
            : (Math.Sin((1 - share) * angle) / Math.Sin(angle), Math.Sin(share * angle) / Math.Sin(angle));
    }
}

/// <summary>
/// Generates images in evaluation mode from latents that are the same at every checkpoint. Every call generates the same number of images, regardless
/// of the batch size and shards, because another number would change the last bits of the result.
/// </summary>
internal static class FixedSamples
{
    /// <summary>Number of latents for each condition.</summary>
    public const int PerCondition = 16;

    /// <param name="state">The task's state, or a copy of it.</param>
    /// <returns>[picture conditions, 16, C, H, W] in [-1, 1].</returns>
    public static float[] Generate(GanTask task, IReadOnlyList<FlatTensors> state, ulong seed, CancellationToken abort)
    {
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationLatent);
        float[] images = [];
        var conditions = task.PictureConditions;
        for (var row = 0; row < conditions.Count; row++)
        {
            abort.ThrowIfCancellationRequested();
            using var scope = NewDisposeScope();
            var latents = new HostTensor<float>(PerCondition, task.LatentDim);
            for (var i = 0; i < PerCondition; i++)
            {
                LatentAugmentation.DrawNormals(
                    stream,
                    0,
                    conditions[row],
                    i,
                    latents.Values.Slice(i * task.LatentDim, task.LatentDim)
                );
            }

            var condition = conditions[row];
            var generated = ComputeDevice.Read<float>(
                task.Device.Evaluate(() => task.Generate(state, condition, task.Device.Upload(latents)))
            );
            images = images.Length > 0 ? images : new float[conditions.Count * generated.Length];
            generated.CopyTo(images.AsSpan(row * generated.Length));
        }

        return images;
    }
}
