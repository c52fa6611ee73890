using DivCo.Protocol;
using DivCo.Training.Sampling;

namespace DivCo.Training.Pictures;

/// <summary>
/// The part of a large image that a picture also shows with all its pixels. It's given in shares of the sides, so a small input and a large target show the
/// same place.
/// </summary>
internal sealed record ImageDetail(double Top, double Left, double Height, double Width)
{
    /// <summary>Pixels on a side, in the image for which the detail was chosen.</summary>
    public const int Side = 128;

    /// <summary>Number of places to try along each side.</summary>
    private const int Places = 5;

    /// <summary>Returns the size of a tensor [channels, H, W]. Null for any other shape.</summary>
    public static ImageSize? FindSize(RowTensor tensor) =>
        tensor.Field.Shape is [> 0, > 1 and var height, > 1 and var width]
            ? new ImageSize((int)height, (int)width)
            : default(ImageSize?);

    /// <summary>Returns the middle of an image.</summary>
    public static ImageDetail ChooseMiddle(ImageSize size) => Place(size, down: 0.5, across: 0.5);

    /// <summary>Returns the part with the strongest edges. A sky would show no difference between two networks.</summary>
    /// <param name="image">[channels, H, W].</param>
    public static ImageDetail Choose(RowTensor image)
    {
        var size = FindSize(image)!.Value;
        var shares = Enumerable.Range(0, Places).Select(place => place / (Places - 1.0)).ToList();
        var details = from down in shares from across in shares select Place(size, down, across);
        return details.Prepend(ChooseMiddle(size)).Distinct().MaxBy(detail => MeasureEdges(detail.Crop(image)))!;
    }

    /// <param name="image">[channels, H, W].</param>
    public RowTensor Crop(RowTensor image)
    {
        var size = FindSize(image)!.Value;
        var (top, height) = Cover(Top, Height, size.Height);
        var (left, width) = Cover(Left, Width, size.Width);
        var channels = (int)image.Field.Shape[0];
        var valueBytes = image.Bytes.Length / channels / size.Pixels;
        var bytes = new byte[channels * height * width * valueBytes];
        for (var line = 0; line < channels * height; line++)
        {
            var (channel, y) = Math.DivRem(line, height);
            var start = (channel * size.Pixels) + ((top + y) * size.Width) + left;
            image.Bytes.AsSpan(start * valueBytes, width * valueBytes).CopyTo(bytes.AsSpan(line * width * valueBytes));
        }

        return new(image.Field with { Shape = [channels, height, width] }, bytes);
    }

    private static ImageDetail Place(ImageSize size, double down, double across)
    {
        var (top, height) = Place(size.Height, down);
        var (left, width) = Place(size.Width, across);
        return new(top, left, height, width);
    }

    /// <summary>Starts at a multiple of 8, which is a whole pixel in an input of a half, a quarter or an eighth of the size.</summary>
    private static (double Start, double Length) Place(int side, double share)
    {
        var length = Math.Min(side, Side);
        var start = (int)((side - length) * share) / 8 * 8;
        return ((double)start / side, (double)length / side);
    }

    private static (int Start, int Length) Cover(double start, double length, int side)
    {
        var pixels = Math.Clamp((int)Math.Round(length * side), 1, side);
        return (Math.Min((int)Math.Round(start * side), side - pixels), pixels);
    }

    private static double MeasureEdges(RowTensor image)
    {
        var values = image.ToFloats();
        var width = (int)image.Field.Shape[2];
        var sum = 0.0;
        for (var i = width; i < values.Length; i++)
        {
            var beside = i % width == 0 ? values[i] : values[i - 1];
            sum += Math.Abs(values[i] - beside) + Math.Abs(values[i] - values[i - width]);
        }

        return sum;
    }
}
