using System.Buffers.Binary;
using System.IO.Hashing;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;

namespace DivCo.Training.Pictures;

/// <summary>
/// A picture of samples as one PNG file. Two kinds of private chunks, which viewers ignore, hold its layout as JSON and its sounds as WAV files. So a
/// picture is always written, copied and deleted together with them. <c>divco/_client/picture.py</c> reads them too.
/// </summary>
/// <param name="Png">The file without its sounds.</param>
/// <param name="Rows">Empty if the file has no layout, or a damaged one.</param>
/// <param name="Sounds">The WAV files.</param>
public sealed record PictureFile(
    ReadOnlyMemory<byte> Png,
    IReadOnlyList<PictureRow> Rows,
    IReadOnlyList<ReadOnlyMemory<byte>> Sounds
)
{
    private const int SignatureBytes = 8;

    /// <summary>A chunk has its length and its type before the content, and a checksum after it.</summary>
    private const int FrameBytes = 12;

    private const int MaxLayoutBytes = 1 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    private static ReadOnlySpan<byte> LayoutType => "dvLY"u8;

    private static ReadOnlySpan<byte> SoundType => "dvSO"u8;

    /// <summary>Splits a file into its parts. It accepts any bytes, because a damaged picture must not stop an export.</summary>
    public static PictureFile Parse(ReadOnlyMemory<byte> file)
    {
        List<ReadOnlyMemory<byte>> sounds = [];
        ReadOnlyMemory<byte> layout = default;
        using var png = new MemoryStream();
        var start = Math.Min(SignatureBytes, file.Length);
        png.Write(file.Span[..start]);
        while (FindChunk(file[start..]) is { IsEmpty: false } chunk)
        {
            var type = chunk.Span[4..8];
            if (type.SequenceEqual(LayoutType))
            {
                layout = chunk[8..^4];
            }

            if (type.SequenceEqual(SoundType))
            {
                sounds.Add(chunk[8..^4]);
            }
            else
            {
                png.Write(chunk.Span);
            }

            start += chunk.Length;
        }

        png.Write(file.Span[start..]);
        return new(png.ToArray(), ParseRows(layout.Span, sounds.Count), sounds);
    }

    /// <summary>Returns <see cref="Rows"/> as JSON.</summary>
    public byte[] EncodeRows() => JsonSerializer.SerializeToUtf8Bytes(Rows, _json);

    /// <summary>Returns the sample rate, the channels and the length of a sound. Null if it's damaged.</summary>
    public (int Rate, int Channels, int Length)? DescribeSound(int number)
    {
        try
        {
            var sound = WavFile.Decode(Sounds[number].Span);
            return (sound.Rate, sound.Channels, sound.Length);
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }

    /// <summary>Adds a layout and sounds to a PNG file, before its last chunk.</summary>
    internal static byte[] Encode(ReadOnlySpan<byte> png, IReadOnlyList<PictureRow> rows, IEnumerable<byte[]> sounds)
    {
        using var file = new MemoryStream();
        file.Write(png[..^FrameBytes]);
        WriteChunk(file, LayoutType, JsonSerializer.SerializeToUtf8Bytes(rows, _json));
        foreach (var sound in sounds)
        {
            WriteChunk(file, SoundType, sound);
        }

        file.Write(png[^FrameBytes..]);
        return file.ToArray();
    }

    /// <summary>Returns the compressed pixels of a PNG file.</summary>
    internal static byte[] ReadPixels(ReadOnlyMemory<byte> png)
    {
        using var pixels = new MemoryStream();
        for (var rest = png[SignatureBytes..]; FindChunk(rest) is { IsEmpty: false } chunk; rest = rest[chunk.Length..])
        {
            if (chunk.Span[4..8].SequenceEqual("IDAT"u8))
            {
                pixels.Write(chunk.Span[8..^4]);
            }
        }

        return pixels.ToArray();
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

    private static List<PictureRow> ParseRows(ReadOnlySpan<byte> json, int sounds)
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

        bool IsValid(PictureCell cell) =>
            cell is { X: >= 0, Y: >= 0, Width: > 0 and <= short.MaxValue, Height: > 0 and <= short.MaxValue }
            && (cell.Sound is null || (cell.Sound >= 0 && cell.Sound < sounds));
    }

    internal static void WriteChunk(MemoryStream file, ReadOnlySpan<byte> type, ReadOnlySpan<byte> content)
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

/// <summary>The place of one tensor in a picture, in pixels.</summary>
/// <param name="Name">The tensor's name.</param>
/// <param name="Draw">Number of the sample in its row. Null for a tensor of the data.</param>
/// <param name="Sound">Number of its sound in the file. Null if it has none.</param>
public sealed record PictureCell(string Name, int? Draw, CellKind Kind, int X, int Y, int Width, int Height, int? Sound)
{
    /// <summary>Null unless the cell shows a string. The picture has only its start, and only Latin letters.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Text { get; init; }
}

/// <summary>The contents of cells. Earlier ones say more about a trial at a glance.</summary>
public enum CellKind
{
    /// <summary>A spectrogram.</summary>
    Sound,

    /// <summary>A part of the picture that is animated.</summary>
    Video,

    /// <summary>A part of a large image, with all its pixels.</summary>
    Detail,

    /// <summary>A whole image or map. A large one is reduced.</summary>
    Image,

    /// <summary>A scatter plot of many rows.</summary>
    Points,

    /// <summary>Curves or a number.</summary>
    Values,

    /// <summary>A string, such as a prompt.</summary>
    Text,
}
