using System.Runtime.InteropServices;
using System.Text;
using DivCo.Training.Config;
using DivCo.Training.Data;
using Sdcb.SimdCodecs.Png;

namespace DivCo.Training.Export;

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

    private static byte[] EncodePng(Pixels image)
    {
        var (numbers, channels, width, height) = (image.ToNumbers(), image.Channels, image.Width, image.Height);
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

    /// <summary>Writes [channels, height, width] in version 1.0 of NumPy's format, whose header ends at a multiple of 64 bytes.</summary>
    private static byte[] EncodeArray(Pixels image)
    {
        const byte HeaderBytes = 118;
        var type = $"<{image.Format.Type[0]}{image.Format.ValueBytes}";
        var header =
            $"{{'descr': '{type}', 'fortran_order': False, 'shape': ({image.Channels}, {image.Height}, {image.Width})}}";
        var text = Encoding.ASCII.GetBytes(header.PadRight(HeaderBytes - 1) + "\n");
        return [0x93, .. "NUMPY"u8, 1, 0, HeaderBytes, 0, .. text, .. image.Levels.AsSpan()];
    }
}
