using DivCo.Images;
using Sdcb.SimdCodecs.Png;

namespace DivCo.Tasks.Pictures;

/// <summary>Encodes and writes generated images.</summary>
internal static class ResultFile
{
    /// <summary>Writes a new file, and creates its folder. It never replaces a file.</summary>
    public static void Create(string path, byte[] bytes)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        using var file = new FileStream(path, FileMode.CreateNew);
        file.Write(bytes);
    }

    /// <summary>Encodes an image. A label map gets the numbers or colours of the training's files.</summary>
    public static byte[] EncodePng(Pixels image)
    {
        image = image.WithLabelValues();
        var channels = image.Channels;
        var width = image.Width;
        var height = image.Height;
        var bytes = Pixels
            .Create(image.Size, image.Format, i => image.Levels[(i % channels * width * height) + (i / channels)])
            .Levels.AsSpan();
        return channels switch
        {
            1 => PngWriter.EncodeGray8(bytes, width, height),
            2 => PngWriter.EncodeGrayAlpha8(bytes, width, height),
            3 => PngWriter.EncodeRgb8(bytes, width, height),
            _ => PngWriter.Encode(bytes, width, height),
        };
    }
}
