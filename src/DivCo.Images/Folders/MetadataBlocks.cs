using System.Buffers.Binary;
using System.Text;

namespace DivCo.Images.Folders;

/// <summary>The search for the parts of an image file that may be very long, and say nothing about its pixels. It only reads their headers.</summary>
internal static class MetadataBlocks
{
    public const string PngText = "iTXt",
        WebpXmp = "XMP ";

    private const int LongBytes = 1 << 16;

    /// <summary>The optional chunks of a PNG that may be long, and that a decoder needs.</summary>
    private static readonly string[] _neededChunks = ["fdAT", "eXIf", "iCCP"];

    /// <summary>Lists the long blocks, in the order of the file. A damaged file gives those before the damage.</summary>
    public static List<MetadataBlock> FindLong(Stream file)
    {
        var blocks = Read(file, 0, 12) switch
        {
            [0x89, (byte)'P', (byte)'N', (byte)'G', ..] => ListOfPng(file),
            [0xFF, 0xD8, ..] => ListOfJpeg(file),
            var start when IsWebp(start) => ListOfWebp(file),
            _ => [],
        };
        return [.. blocks.TakeWhile(block => block.End <= file.Length)];
    }

    public static bool IsWebp(ReadOnlySpan<byte> start) =>
        start.StartsWith("RIFF"u8) && start[4..] is [_, _, _, _, (byte)'W', ..];

    private static IEnumerable<MetadataBlock> ListOfPng(Stream file)
    {
        const int Frame = 12; // length, type and checksum
        for (long at = 8; Read(file, at, 8) is { Length: 8 } header; )
        {
            var type = Encoding.Latin1.GetString(header, 4, 4);
            var chunk = new MetadataBlock(type, at, at + Frame + BinaryPrimitives.ReadUInt32BigEndian(header));
            if (char.IsAsciiLetterLower(type[0]) && !_neededChunks.Contains(type) && chunk.End - at > LongBytes)
            {
                yield return chunk;
            }

            at = type == "IEND" ? file.Length : chunk.End;
        }
    }

    private static IEnumerable<MetadataBlock> ListOfWebp(Stream file)
    {
        for (long at = 12; Read(file, at, 8) is { Length: 8 } header; )
        {
            long length = BinaryPrimitives.ReadUInt32LittleEndian(header.AsSpan(4));
            var chunk = new MetadataBlock(Encoding.Latin1.GetString(header, 0, 4), at, at + 8 + length + (length % 2));
            if (chunk.Type == WebpXmp && length > LongBytes)
            {
                yield return chunk;
            }

            at = chunk.End;
        }
    }

    /// <summary>A segment has at most 64 KiB, so long XMP continues in extensions. The orientation stays in the first segment.</summary>
    private static IEnumerable<MetadataBlock> ListOfJpeg(Stream file)
    {
        const byte App1 = 0xE1,
            StartOfScan = 0xDA;
        for (long at = 2; Read(file, at, 40) is [0xFF, not StartOfScan and var marker, _, _, ..] header; )
        {
            var end = at + 2 + BinaryPrimitives.ReadUInt16BigEndian(header.AsSpan(2));
            if (marker == App1 && header.AsSpan(4).StartsWith("http://ns.adobe.com/xmp/extension/"u8))
            {
                yield return new("APP1", at, end);
            }

            at = end;
        }
    }

    /// <summary>Returns fewer bytes at the end of the file.</summary>
    private static byte[] Read(Stream file, long position, int count)
    {
        var bytes = new byte[count];
        file.Position = Math.Min(position, file.Length);
        return bytes[..file.ReadAtLeast(bytes, count, throwOnEndOfStream: false)];
    }
}

/// <summary>A chunk or a segment of an image file, with its header.</summary>
internal readonly record struct MetadataBlock(string Type, long Start, long End);
