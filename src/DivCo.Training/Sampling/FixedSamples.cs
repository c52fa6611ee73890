using DivCo.Protocol;
using DivCo.Training.Gan;
using DivCo.Training.RandomNumbers;

namespace DivCo.Training.Sampling;

/// <summary>The latents that are the same at every checkpoint, and the size at which images are compared and shown.</summary>
internal static class FixedSamples
{
    /// <summary>Number of images of one class that <c>divco generate</c> makes in a call.</summary>
    public const int PerCondition = 16;

    /// <summary>Returns the size at which a data set is shown, and the diversity of samples is measured. It has at most 256 pixels on a side, and 2^20 values in all channels.</summary>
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
}
