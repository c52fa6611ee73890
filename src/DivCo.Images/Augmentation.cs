using System.Drawing;
using DivCo.Formats;

namespace DivCo.Images;

/// <summary>The random crop and mirroring of one image, applied when the image is read.</summary>
/// <param name="CropX">
/// Horizontal position of the crop window, from 0 (left) to just below 1 (right). No effect if the image already has the model's size.
/// </param>
/// <param name="CropY">Vertical position of the crop window, from 0 (top) to just below 1 (bottom).</param>
/// <param name="Flip">True to mirror the image horizontally. No effect if the data set was opened without mirroring.</param>
public readonly record struct Augmentation(float CropX, float CropY, bool Flip)
{
    /// <summary>A crop of the centre, without mirroring.</summary>
    public static Augmentation None { get; } = new(0.5f, 0.5f, false);

    /// <summary>Returns the crop window in an image that is at least as large.</summary>
    internal Rectangle Window(ImageSize image, ImageSize size) =>
        new(Place(CropX, image.Width, size.Width), Place(CropY, image.Height, size.Height), size.Width, size.Height);

    /// <summary>Mirrors an image horizontally, in place.</summary>
    /// <param name="rows">Rows of <paramref name="width"/> values, for any number of channels.</param>
    internal static void Mirror<T>(Span<T> rows, int width)
    {
        for (var row = 0; row < rows.Length; row += width)
        {
            rows.Slice(row, width).Reverse();
        }
    }

    // The product is exact in float64, so every machine gets the same position.
    private static int Place(float crop, int extent, int size) =>
        Math.Clamp((int)((double)crop * (extent - size + 1)), 0, extent - size);
}
