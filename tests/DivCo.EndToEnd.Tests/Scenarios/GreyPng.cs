using System.Buffers.Binary;
using System.IO.Compression;
using System.Text;

namespace DivCo.EndToEnd.Tests.Scenarios;

internal static class GreyPng
{
    /// <summary>Writes a grey PNG that is 32 pixels high.</summary>
    public static void Write(string path, byte shade, int width = 32)
    {
        const int Size = 32;
        var header = new byte[13];
        BinaryPrimitives.WriteInt32BigEndian(header, width);
        BinaryPrimitives.WriteInt32BigEndian(header.AsSpan(4), Size);
        header[8] = 8; // bits per sample; the other fields are 0: grey, deflate, not interlaced
        using var pixels = new MemoryStream();
        using (var deflated = new ZLibStream(pixels, CompressionLevel.Fastest, leaveOpen: true))
        {
            for (var row = 0; row < Size; row++)
            {
                deflated.WriteByte(0); // filter type: none
                deflated.Write([.. Enumerable.Range(0, width).Select(column => (byte)(shade ^ (row * column)))]);
            }
        }

        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllBytes(
            path,
            [
                137,
                80,
                78,
                71,
                13,
                10,
                26,
                10,
                .. Chunk("IHDR", header),
                .. Chunk("IDAT", pixels.ToArray()),
                .. Chunk("IEND", []),
            ]
        );
    }

    private static byte[] Chunk(string type, byte[] data)
    {
        byte[] content = [.. Encoding.ASCII.GetBytes(type), .. data];
        var check = uint.MaxValue;
        foreach (var one in content)
        {
            check ^= one;
            for (var bit = 0; bit < 8; bit++)
            {
                check = (check >> 1) ^ (0xEDB88320 & (0 - (check & 1)));
            }
        }

        var length = new byte[4];
        var sum = new byte[4];
        BinaryPrimitives.WriteInt32BigEndian(length, data.Length);
        BinaryPrimitives.WriteUInt32BigEndian(sum, ~check);
        return [.. length, .. content, .. sum];
    }
}
