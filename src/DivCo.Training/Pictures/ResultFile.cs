using System.Text;
using DivCo.Training.Data;
using Sdcb.SimdCodecs.Png;

namespace DivCo.Training.Pictures;

/// <summary>Encodes and writes generated images and arrays.</summary>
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

    /// <summary>Encodes an array in version 1.0 of NumPy's format, whose header ends at a multiple of 64 bytes.</summary>
    /// <param name="type">NumPy's code of the type, such as f4.</param>
    public static byte[] EncodeArray(string type, long[] shape, ReadOnlySpan<byte> values)
    {
        const int PrefixBytes = 10;
        var sides = shape is [var only] ? $"{only}," : string.Join(", ", shape);
        var header = $"{{'descr': '<{type}', 'fortran_order': False, 'shape': ({sides})}}";
        var length = ((PrefixBytes + header.Length + 64) / 64 * 64) - PrefixBytes;
        var text = Encoding.ASCII.GetBytes(header.PadRight(length - 1) + "\n");
        return [0x93, .. "NUMPY"u8, 1, 0, (byte)length, (byte)(length >> 8), .. text, .. values];
    }
}
