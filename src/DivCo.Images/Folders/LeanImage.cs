using System.Buffers.Binary;
using System.IO.Compression;
using DivCo.Sweeps.Settings;
using SkiaSharp;

namespace DivCo.Images.Folders;

/// <summary>
/// An image file without its long metadata. Photoshop's lists grow to megabytes, Skia's time grows with the square of a PNG chunk, and a parser of XMP
/// builds a tree of all entries.
/// </summary>
/// <param name="Orientation">The orientation in the removed XMP. Null if there is none.</param>
internal sealed record LeanImage(byte[] Bytes, SKEncodedOrigin? Orientation)
{
    private const int HeaderBytes = 8;

    private const int MostInflatedBytes = 1 << 26;

    public static LeanImage Create(byte[] file, ImageReader reader)
    {
        var blocks = reader.SkipsLongMetadata ? MetadataBlocks.FindLong(new MemoryStream(file)) : [];
        if (blocks.Count == 0)
        {
            return new(file, Orientation: null);
        }

        using var rest = new MemoryStream();
        var kept = 0;
        SKEncodedOrigin? orientation = null;
        foreach (var block in blocks)
        {
            rest.Write(file.AsSpan(kept..(int)block.Start));
            kept = (int)block.End;
            orientation ??= FindOrientation(ReadXmp(block.Type, file.AsSpan((int)block.Start..kept)));
        }

        rest.Write(file.AsSpan(kept));
        var bytes = rest.ToArray();
        if (MetadataBlocks.IsWebp(bytes))
        {
            BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(4), bytes.Length - HeaderBytes);
        }

        return new(bytes, orientation);
    }

    /// <summary>Returns the XMP in a block. Empty if it holds something else.</summary>
    private static ReadOnlySpan<byte> ReadXmp(string type, ReadOnlySpan<byte> block)
    {
        var keyword = "XML:com.adobe.xmp\0"u8;
        if (type != MetadataBlocks.PngText || !block[HeaderBytes..].StartsWith(keyword))
        {
            return type == MetadataBlocks.WebpXmp ? block : [];
        }

        // A flag and a method of compression follow, and then two names that end with a zero.
        var rest = block[(HeaderBytes + keyword.Length)..];
        var text = SkipName(SkipName(rest[2..]));
        return rest[0] == 0 ? text : Inflate(text);

        static ReadOnlySpan<byte> SkipName(ReadOnlySpan<byte> bytes) => bytes[(bytes.IndexOf((byte)0) + 1)..];
    }

    private static ReadOnlySpan<byte> Inflate(ReadOnlySpan<byte> compressed)
    {
        try
        {
            using var source = new ZLibStream(new MemoryStream(compressed.ToArray()), CompressionMode.Decompress);
            var text = GC.AllocateUninitializedArray<byte>(MostInflatedBytes);
            return text.AsSpan(0, source.ReadAtLeast(text, text.Length, throwOnEndOfStream: false));
        }
        catch (Exception e) when (e is InvalidDataException or IOException)
        {
            return []; // damaged metadata don't spoil the pixels
        }
    }

    /// <summary>Finds the attribute or the element by its usual name, as Pillow does.</summary>
    private static SKEncodedOrigin? FindOrientation(ReadOnlySpan<byte> xmp)
    {
        var name = "tiff:Orientation"u8;
        var start = xmp.IndexOf(name);
        var value = start < 0 ? [] : xmp[(start + name.Length)..].TrimStart("=>\"' \t\r\n"u8);
        return value is [>= (byte)'1' and <= (byte)'8' and var digit, < (byte)'0' or > (byte)'9', ..]
            ? (SKEncodedOrigin)(digit - '0')
            : null;
    }
}
