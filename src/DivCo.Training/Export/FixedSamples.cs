using DivCo.Protocol;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Export;

/// <summary>
/// Generates images in evaluation mode from latents that are the same at every checkpoint. Every call generates the same number of images, regardless
/// of the batch size and shards, because another number would change the last bits of the result.
/// </summary>
internal static class FixedSamples
{
    /// <summary>Number of latents for each condition.</summary>
    public const int PerCondition = 16;

    /// <summary>Returns the size at which samples are shown, and their diversity is measured. It has at most 256 pixels on a side, and 2^20 values in all channels.</summary>
    public static ImageSize SizeOf(int channels, ImageSize size)
    {
        var scale = Math.Min(1, Math.Min(256.0 / size.Longer, Math.Sqrt((1 << 20) / ((double)channels * size.Pixels))));
        return new(Scale(size.Height), Scale(size.Width));

        int Scale(int side) => Math.Max(1, (int)Math.Round(side * scale));
    }

    /// <summary>Fills [count, latent dim] with the latents of a condition, from number <paramref name="first"/> on.</summary>
    public static void DrawLatents(GanTask task, ulong seed, int condition, int first, Span<float> latents)
    {
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationLatent);
        var dim = task.LatentDim;
        for (var i = 0; i * dim < latents.Length; i++)
        {
            var sample = task.HasAttributes ? 0 : condition;
            LatentAugmentation.DrawNormals(stream, 0, sample, first + i, latents.Slice(i * dim, dim));
        }
    }

    /// <param name="state">The task's state, or a copy of it.</param>
    /// <returns>[picture conditions, 16, C, H, W] in [-1, 1], scaled down to <see cref="SizeOf"/>.</returns>
    public static float[] Generate(GanTask task, IReadOnlyList<FlatTensors> state, ulong seed, CancellationToken abort)
    {
        float[] images = [];
        var conditions = task.PictureConditions;
        for (var row = 0; row < conditions.Count; row++)
        {
            abort.ThrowIfCancellationRequested();
            using var scope = NewDisposeScope();
            var latents = new HostTensor<float>(PerCondition, task.LatentDim);
            var condition = conditions[row];
            DrawLatents(task, seed, condition, first: 0, latents.Values);
            var whole = task.Device.Evaluate(() => task.Generate(state, condition, latents.Tensor));
            var size = Layers.SizeOf(whole);
            var values = ComputeDevice.Read<float>(whole);
            var generated = AreaResize.Apply(values, size, SizeOf((int)whole.shape[1], size));
            images = images.Length > 0 ? images : new float[conditions.Count * generated.Length];
            generated.CopyTo(images.AsSpan(row * generated.Length));
        }

        return images;
    }
}
