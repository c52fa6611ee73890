using System.IO.Hashing;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;
using DivCo.Images.Folders;

namespace DivCo.Images.Packs;

/// <summary>Everything in a pack after its pixels: a row for each sample, the description as JSON, and the footer.</summary>
/// <param name="Sha256">Hash of rows and description. The rows have the hashes of the samples, so it identifies the whole pack.</param>
internal sealed record PackIndex(PackRow[] Rows, PackDescription Description, Digest Sha256)
{
    private const int MaxDescriptionBytes = 256 << 20;

    private static readonly ulong _magic = BitConverter.ToUInt64("DIVCOPK1"u8);
    private static readonly JsonSerializerOptions _json = new(UntrustedJson.Strict)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Converters = { new JsonStringEnumConverter<DatasetKind>(allowIntegerValues: false) },
    };

    public static PackIndex Create(PackRow[] rows, PackDescription description) =>
        new(rows, description, Hash(rows, JsonSerializer.SerializeToUtf8Bytes(description, _json)));

    /// <summary>Reads the index of a pack and checks all of it. Doesn't read the pixels.</summary>
    /// <exception cref="InvalidDataException">The pack is damaged or not supported. The message completes a sentence about the file.</exception>
    public static PackIndex Read(Stream file)
    {
        var footer = default(Footer);
        file.Position = Math.Max(0, file.Length - Unsafe.SizeOf<Footer>());
        var end = file.Position;
        file.ReadAtLeast(MemoryMarshal.AsBytes(new Span<Footer>(ref footer)), Unsafe.SizeOf<Footer>(), false);
        Require(footer.Magic == _magic, "is not a pack, or is cut off: it doesn't end with DIVCOPK1");
        var start = end - footer.DescriptionBytes - (footer.Count * Unsafe.SizeOf<PackRow>());
        Require(
            footer is { Count: >= 0 and <= ImageLimits.MaxImages, DescriptionBytes: > 0 and <= MaxDescriptionBytes }
                && start >= 0,
            $"is damaged: {footer.Count} rows and a description of {footer.DescriptionBytes} bytes don't fit the file or the limits"
        );

        var rows = new PackRow[footer.Count];
        var json = new byte[footer.DescriptionBytes];
        file.Position = start;
        file.ReadExactly(MemoryMarshal.AsBytes(rows.AsSpan()));
        file.ReadExactly(json);
        Require(Hash(rows, json) == footer.Sha256, "is damaged: its index doesn't match the SHA-256 in its footer");

        var description = Parse(json);
        var offset = 0L;
        foreach (var (number, row) in rows.Index())
        {
            offset +=
                description.Allows(row) && row.Offset == offset
                    ? description.BytesOf(row)
                    : throw new InvalidDataException($"has a wrong offset, size or label in row {number}");
        }

        Require(offset == start, $"has {start} bytes before its index, but its rows describe {offset}");
        return new PackIndex(rows, description, footer.Sha256);
    }

    /// <summary>Reads the index of a pack, and checks each sample against both hashes of its row.</summary>
    /// <inheritdoc cref="Read"/>
    public static PackIndex Verify(Stream file)
    {
        var index = Read(file);
        var buffer = new byte[1 << 20];
        var crc = new Crc32();
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        file.Position = 0;
        foreach (var (number, row) in index.Rows.Index())
        {
            for (var left = index.Description.BytesOf(row); left > 0; left -= buffer.Length)
            {
                var bytes = buffer.AsSpan(0, (int)Math.Min(left, buffer.Length));
                file.ReadExactly(bytes);
                hash.AppendData(bytes);
                crc.Append(bytes);
            }

            var sha256 = MemoryMarshal.Read<Digest>(hash.GetHashAndReset());
            Require(
                (sha256, crc.GetCurrentHashAsUInt32()) == (row.Sha256, row.Checksum),
                $"is damaged: sample {number} doesn't match its row"
            );
            crc.Reset();
        }

        return index;
    }

    /// <summary>Returns the numbers of the samples of a domain.</summary>
    public int[] FindSamples(int label) =>
        [.. Enumerable.Range(0, Rows.Length).Where(number => Rows[number].Label == label)];

    public void Write(Stream file)
    {
        var json = JsonSerializer.SerializeToUtf8Bytes(Description, _json);
        file.Write(MemoryMarshal.AsBytes(Rows.AsSpan()));
        file.Write(json);
        file.Write(MemoryMarshal.AsBytes<Footer>([new(Rows.Length, json.Length, Sha256, _magic)]));
    }

    private static PackDescription Parse(byte[] json)
    {
        PackDescription description;
        try
        {
            description = UntrustedJson.Parse<PackDescription>(json, _json);
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"has an invalid description: {e.Message}", e);
        }

        return description.FindFault() is { } fault ? throw new InvalidDataException(fault) : description;
    }

    private static Digest Hash(PackRow[] rows, byte[] json)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(MemoryMarshal.AsBytes(rows.AsSpan()));
        hash.AppendData(json);
        return MemoryMarshal.Read<Digest>(hash.GetHashAndReset());
    }

    private static void Require(bool condition, string otherwise)
    {
        if (!condition)
        {
            throw new InvalidDataException(otherwise);
        }
    }

    private readonly record struct Footer(long Count, long DescriptionBytes, Digest Sha256, ulong Magic);
}
