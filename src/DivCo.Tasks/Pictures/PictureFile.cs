using System.Buffers.Binary;
using System.IO.Hashing;
using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Tasks.Pictures;

/// <summary>
/// A picture of samples as one PNG file. That of a built-in task has its layout as JSON in a private chunk, which viewers ignore. So a picture
/// is always written, copied and deleted together with it. A loop's picture has no layout.
/// </summary>
/// <param name="Rows">Empty if the file has no layout, or a damaged one.</param>
public sealed record PictureFile(ReadOnlyMemory<byte> Png, IReadOnlyList<PictureRow> Rows)
{
    private const int SignatureBytes = 8;

    /// <summary>A chunk has its length and its type before the content, and a checksum after it.</summary>
    private const int FrameBytes = 12;

    private const int MaxLayoutBytes = 1 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    private static ReadOnlySpan<byte> LayoutType => "dvLY"u8;

    /// <summary>Reads the layout of a file. It accepts any bytes.</summary>
    public static PictureFile Parse(ReadOnlyMemory<byte> file)
    {
        var rest = file[Math.Min(SignatureBytes, file.Length)..];
        while (FindChunk(rest) is { IsEmpty: false } chunk)
        {
            if (chunk.Span[4..8].SequenceEqual(LayoutType))
            {
                return new(file, ParseRows(chunk.Span[8..^4]));
            }

            rest = rest[chunk.Length..];
        }

        return new(file, Rows: []);
    }

    /// <summary>Returns <see cref="Rows"/> as JSON.</summary>
    public byte[] EncodeRows() => JsonSerializer.SerializeToUtf8Bytes(Rows, _json);

    /// <summary>Adds a layout to a PNG file, before its last chunk.</summary>
    internal static byte[] Encode(ReadOnlySpan<byte> png, IReadOnlyList<PictureRow> rows)
    {
        using var file = new MemoryStream();
        file.Write(png[..^FrameBytes]);
        WriteChunk(file, LayoutType, JsonSerializer.SerializeToUtf8Bytes(rows, _json));
        file.Write(png[^FrameBytes..]);
        return file.ToArray();
    }

    /// <summary>Returns the first chunk with its frame. Empty unless it's complete.</summary>
    private static ReadOnlyMemory<byte> FindChunk(ReadOnlyMemory<byte> rest)
    {
        if (rest.Length < FrameBytes)
        {
            return default;
        }

        var length = (long)FrameBytes + BinaryPrimitives.ReadUInt32BigEndian(rest.Span);
        return length <= rest.Length ? rest[..(int)length] : default;
    }

    private static List<PictureRow> ParseRows(ReadOnlySpan<byte> json)
    {
        try
        {
            var rows = json.Length is > 0 and <= MaxLayoutBytes
                ? UntrustedJson.Parse<List<PictureRow>>(json, _json)
                : [];
            return rows.SelectMany(row => row.Cells).All(IsValid) ? rows : [];
        }
        catch (InvalidDataException)
        {
            return [];
        }

        static bool IsValid(PictureCell cell) =>
            cell is { X: >= 0, Y: >= 0, Width: > 0 and <= short.MaxValue, Height: > 0 and <= short.MaxValue };
    }

    private static void WriteChunk(MemoryStream file, ReadOnlySpan<byte> type, ReadOnlySpan<byte> content)
    {
        var checksum = new Crc32();
        checksum.Append(type);
        checksum.Append(content);
        Span<byte> number = stackalloc byte[4];
        BinaryPrimitives.WriteInt32BigEndian(number, content.Length);
        file.Write(number);
        file.Write(type);
        file.Write(content);
        BinaryPrimitives.WriteUInt32BigEndian(number, checksum.GetCurrentHashAsUInt32());
        file.Write(number);
    }
}

/// <summary>A row of the data in a picture, with its samples.</summary>
/// <param name="Name">Its class or its number, and its file if it has one.</param>
public sealed record PictureRow(string Name, IReadOnlyList<PictureCell> Cells);

/// <summary>The place of one image in a picture, in pixels.</summary>
/// <param name="Draw">Number of the sample in its row. Null for an image of the data.</param>
public sealed record PictureCell(string Name, int? Draw, int X, int Y, int Width, int Height);
