using DivCo.Formats;

namespace DivCo.Tasks.Sampling;

/// <summary>The numbers and sizes of the samples that are compared and shown.</summary>
internal static class FixedSamples
{
    /// <summary>Number of images of one class that <c>divco generate</c> makes in a call.</summary>
    public const int PerCondition = 16;

    /// <summary>The largest number of rows in a sample picture.</summary>
    public const int LargestPicture = 10;

    /// <summary>Returns the size at which a data set is shown, and the diversity of samples is measured. It has at most 256 pixels on a side, and 2^20 values in all channels.</summary>
    public static ImageSize SizeOf(int channels, ImageSize size)
    {
        var scale = Math.Min(1, Math.Min(256.0 / size.Longer, Math.Sqrt((1 << 20) / ((double)channels * size.Pixels))));
        return new(Scale(size.Height), Scale(size.Width));

        int Scale(int side) => Math.Max(1, (int)Math.Round(side * scale));
    }
}
