using System.Buffers.Binary;
using System.IO.Compression;

namespace DivCo.Tests;

/// <summary>Writes PNG files by the rules of the standard, without the libraries that divco reads them with.</summary>
internal static class ImagePng
{
    /// <summary>Encodes an 8-bit image.</summary>
    /// <param name="image">[channels, height, width] in [-1, 1].</param>
    public static byte[] Encode(IReadOnlyList<float>? image, int channels, int width)
    {
        var height = image!.Count / channels / width;
        return Draw(width, height, channels, bits: 8, (channel, x, y) =>
            (int)Math.Clamp(Math.Round((image[(((channel * height) + y) * width) + x] + 1) * 127.5), 0, 255)
        );
    }

    /// <param name="value">Returns the value of a channel at x and y.</param>
    /// <param name="palette">Red, green and blue of each index. Null for an image without a palette.</param>
    public static byte[] Draw(
        int width,
        int height,
        int channels,
        int bits,
        Func<int, int, int, int> value,
        byte[]? palette = null
    )
    {
        using var data = new MemoryStream();
        using (var rows = new ZLibStream(data, CompressionLevel.Fastest))
        {
            for (var y = 0; y < height; y++)
            {
                var values = Enumerable.Range(0, width * channels).Select(i => value(i % channels, i / channels, y));
                rows.Write([0, .. values.SelectMany(one => BigEndian(one)[^(bits / 8)..])]);
            }
        }

        byte[] colourTypes = [0, 4, 2, 6];
        var colourType = palette is null ? colourTypes[channels - 1] : (byte)3;
        return
        [
            0x89,
            .. "PNG\r\n\u001a\n"u8,
            .. Chunk([.. "IHDR"u8, .. BigEndian(width), .. BigEndian(height), (byte)bits, colourType, 0, 0, 0]),
            .. palette is null ? [] : Chunk([.. "PLTE"u8, .. palette]),
            .. Chunk([.. "IDAT"u8, .. data.ToArray()]),
            .. Chunk([.. "IEND"u8]),
        ];
    }

    /// <summary>Returns a file with another chunk after its header.</summary>
    public static byte[] AddChunk(byte[] png, byte[] nameAndData) =>
        [.. png[..33], .. Chunk(nameAndData), .. png[33..]];

    private static byte[] Chunk(byte[] nameAndData)
    {
        var crc = uint.MaxValue;
        foreach (var one in nameAndData)
        {
            crc ^= one;
            for (var bit = 0; bit < 8; bit++)
            {
                crc = (crc >> 1) ^ ((crc & 1) * 0xEDB88320);
            }
        }

        return [.. BigEndian(nameAndData.Length - 4), .. nameAndData, .. BigEndian((int)~crc)];
    }

    private static byte[] BigEndian(int number) => BitConverter.GetBytes(BinaryPrimitives.ReverseEndianness(number));
}
