using SkiaSharp;

namespace DivCo.Images.Folders;

/// <summary>An image as people see it, after it's rotated or mirrored as its orientation says.</summary>
internal readonly struct Upright
{
    /// <summary>The stored position of the first pixel, and its distances to the pixel on its right and the one below it.</summary>
    private readonly int _first,
        _across,
        _down;

    /// <param name="width">Of the stored image, like the height.</param>
    public Upright(int width, int height, SKEncodedOrigin origin)
    {
        (Width, Height) = origin >= SKEncodedOrigin.LeftTop ? (height, width) : (width, height);
        var lastColumn = width - 1;
        var lastRow = width * (height - 1);
        (_first, _across, _down) = origin switch
        {
            SKEncodedOrigin.TopRight => (lastColumn, -1, width),
            SKEncodedOrigin.BottomRight => (lastColumn + lastRow, -1, -width),
            SKEncodedOrigin.BottomLeft => (lastRow, 1, -width),
            SKEncodedOrigin.LeftTop => (0, width, 1),
            SKEncodedOrigin.RightTop => (lastRow, -width, 1),
            SKEncodedOrigin.RightBottom => (lastColumn + lastRow, -width, -1),
            SKEncodedOrigin.LeftBottom => (lastColumn, width, -1),
            _ => (0, 1, width),
        };
    }

    public int Width { get; }

    public int Height { get; }

    /// <summary>Returns the position at which a pixel is stored. Both positions count row by row.</summary>
    public int FindStored(int seen)
    {
        var (y, x) = Math.DivRem(seen, Width);
        return _first + (x * _across) + (y * _down);
    }

    public uint[] Turn(ReadOnlySpan<uint> stored)
    {
        var seen = new uint[stored.Length];
        for (var i = 0; i < seen.Length; i++)
        {
            seen[i] = stored[FindStored(i)];
        }

        return seen;
    }
}
