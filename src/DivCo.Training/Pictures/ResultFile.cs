using System.Runtime.InteropServices;
using System.Text;
using DivCo.Training.Data;
using DivCo.Training.Settings;
using Sdcb.SimdCodecs.Png;

namespace DivCo.Training.Pictures;

/// <summary>Encodes a generated image in the units of the training images: as PNG if that can hold it, otherwise as a NumPy array.</summary>
internal static class ResultFile
{
    public static (string Ending, byte[] Bytes) Encode(Pixels image)
    {
        image = image.WithLabelValues();
        return image.Format is { Type: PixelFormat.Bytes or PixelFormat.Words, Channels: <= 4 }
            ? (".png", EncodePng(image))
            : (".npy", EncodeArray(image));
    }

    /// <summary>Writes a new file, and creates its folder. It never replaces a file.</summary>
    public static void Create(string path, byte[] bytes)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        using var file = new FileStream(path, FileMode.CreateNew);
        file.Write(bytes);
    }

    private static byte[] EncodePng(Pixels image)
    {
        var numbers = image.ToNumbers();
        var channels = image.Channels;
        var width = image.Width;
        var height = image.Height;
        var bytes = Pixels
            .Create(image.Size, image.Format, i => numbers[(i % channels * width * height) + (i / channels)])
            .Levels.AsSpan();
        var words = MemoryMarshal.Cast<byte, ushort>(bytes);
        return (image.Format.ValueBytes, channels) switch
        {
            (1, 1) => PngWriter.EncodeGray8(bytes, width, height),
            (1, 2) => PngWriter.EncodeGrayAlpha8(bytes, width, height),
            (1, 3) => PngWriter.EncodeRgb8(bytes, width, height),
            (1, _) => PngWriter.Encode(bytes, width, height),
            (_, 1) => PngWriter.EncodeGray16(words, width, height),
            (_, 2) => PngWriter.EncodeGrayAlpha16(words, width, height),
            (_, 3) => PngWriter.EncodeRgb16(words, width, height),
            _ => PngWriter.EncodeRgba16(words, width, height),
        };
    }

    private static byte[] EncodeArray(Pixels image) =>
        EncodeArray($"{image.Format.Type[0]}{image.Format.ValueBytes}", image.Size.Shape(image.Channels), image.Levels);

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
