using DivCo.Engine.Pictures;
using DivCo.Images.Folders;

namespace DivCo.Workers;

/// <summary>Reader of the pictures in the results.</summary>
public static class StoredPicture
{
    /// <exception cref="InvalidDataException">The picture is damaged or too large.</exception>
    public static SheetPicture Decode(byte[] png)
    {
        var pixels = ImageDecoder.Decode(png);
        return new(pixels.Width, pixels.Height, pixels.Channels, pixels.Levels);
    }
}
