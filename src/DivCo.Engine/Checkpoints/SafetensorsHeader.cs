using System.Text;
using System.Text.Json.Serialization;
using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>JSON header of a safetensors file. For each tensor it has the dtype, the shape and the byte range in the data that follows.</summary>
public static class SafetensorsHeader
{
    /// <summary>Maximum length of a header. It limits how much memory a damaged length field can make a reader allocate.</summary>
    public const int MaxBytes = 16 << 20;

    /// <summary>The most elements of a tensor. The bytes of all tensors in a header then fit into a long.</summary>
    private const long MaxLength = 1L << 40;

    private const int MaxNameLength = 512;
    private const int MaxRank = 8;
    private const string Float32 = "F32";

    /// <summary>The size of an element of each type.</summary>
    private static readonly Dictionary<string, int> _elementBytes = new()
    {
        ["BOOL"] = 1,
        ["U8"] = 1,
        ["I8"] = 1,
        ["F8_E4M3"] = 1,
        ["F8_E5M2"] = 1,
        ["I16"] = 2,
        ["U16"] = 2,
        ["F16"] = 2,
        ["BF16"] = 2,
        ["I32"] = 4,
        ["U32"] = 4,
        [Float32] = 4,
        ["I64"] = 8,
        ["U64"] = 8,
        ["F64"] = 8,
        ["C64"] = 8,
    };

    public readonly record struct Entry(string Name, IReadOnlyList<long> Shape, string Dtype = Float32)
    {
        public int ElementBytes => _elementBytes[Dtype];

        /// <summary>Size of the values. There may be more of them than an array can have.</summary>
        public long Bytes => Shape.Aggregate((long)ElementBytes, (product, size) => product * size);

        public int Length => checked((int)(Bytes / ElementBytes));
    }

    /// <summary>Returns tensors in the canonical order: wider types first, so that all values are aligned, and then in ordinal order of their names.</summary>
    /// <exception cref="InvalidDataException">A file can't have such a tensor, or two have the same name.</exception>
    public static IReadOnlyList<Entry> Arrange(IEnumerable<Entry> tensors)
    {
        var entries = tensors.Select(entry => Check(entry, anyType: true)).ToList();
        if (entries.CountBy(entry => entry.Name).FirstOrDefault(name => name.Value > 1).Key is { } twice)
        {
            throw new InvalidDataException($"two tensors are named {twice}");
        }

        return
        [
            .. entries
                .OrderByDescending(entry => entry.ElementBytes)
                .ThenBy(entry => entry.Name, StringComparer.Ordinal),
        ];
    }

    /// <summary>
    /// Encodes tensors in the canonical form, which has no white space, no metadata and no gaps in the data. The tensors must be in the order of
    /// <see cref="Arrange"/>. Spaces at the end make the data start at a multiple of 8 bytes.
    /// </summary>
    public static byte[] Encode(IEnumerable<Entry> entries)
    {
        var json = new StringBuilder("{");
        long offset = 0;
        foreach (Entry entry in entries)
        {
            long end = offset + entry.Bytes;
            json.Append(json.Length > 1 ? "," : "")
                .Append(
                    $"\"{entry.Name}\":{{\"dtype\":\"{entry.Dtype}\",\"shape\":[{string.Join(',', entry.Shape)}],\"data_offsets\":[{offset},{end}]}}"
                );
            offset = end;
        }

        json.Append('}');
        json.Append(' ', (8 - (json.Length % 8)) % 8);
        return Encoding.ASCII.GetBytes(json.ToString());
    }

    /// <summary>
    /// Decodes a header. It must be exactly the output of <see cref="Encode"/> and describe exactly <paramref name="dataBytes"/> bytes.
    /// </summary>
    /// <param name="anyType">True to accept tensors of other types than float32.</param>
    /// <exception cref="InvalidDataException">The header is invalid. The message says why.</exception>
    public static IReadOnlyList<Entry> Decode(ReadOnlySpan<byte> header, long dataBytes, bool anyType = false)
    {
        Dictionary<string, JsonEntry> tensors;
        try
        {
            tensors = UntrustedJson.Parse<Dictionary<string, JsonEntry>>(header, UntrustedJson.Strict);
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"header is not the JSON of a safetensors file: {e.Message}", e);
        }

        var entries = new List<Entry>(tensors.Count);
        long offset = 0;
        foreach ((string name, JsonEntry tensor) in tensors)
        {
            Entry entry = Check(new Entry(name, tensor.Shape, tensor.Dtype), anyType);
            if (entries is [.., var before] && !IsInOrder(before, entry))
            {
                throw new InvalidDataException(
                    $"tensor {name} comes after {before.Name}, but names must be in ordinal order, with wider types first"
                );
            }

            long end = offset + entry.Bytes;
            if (tensor.DataOffsets is not [long begin, long stop] || begin != offset || stop != end)
            {
                throw new InvalidDataException(
                    $"tensor {name} has data_offsets [{string.Join(',', tensor.DataOffsets)}], not [{offset},{end}]"
                );
            }

            offset = end;
            entries.Add(entry);
        }

        if (offset != dataBytes)
        {
            throw new InvalidDataException($"header describes {offset} bytes of data, but {dataBytes} follow it");
        }

        if (!header.SequenceEqual(Encode(entries)))
        {
            throw new InvalidDataException(
                "header is not in canonical form (ordinal name order, no metadata, no white space, padded to 8 bytes)"
            );
        }

        return entries;
    }

    /// <summary>Returns the reason why a tensor can't have this name. Null if it can. Valid names need no escaping in JSON.</summary>
    public static string? FindNameError(string name) =>
        name switch
        {
            { Length: 0 or > MaxNameLength } => $"has {name.Length} characters; allowed: 1 to {MaxNameLength}",
            "__metadata__" => "is reserved by the format",
            _ when name.Any(c => c is < ' ' or > '~' or '"' or '\\') =>
                "has a character that is not printable ASCII, or is \" or \\",
            _ => null,
        };

    /// <summary>Returns the number of elements of <paramref name="shape"/>. Null if a file can't have this shape.</summary>
    public static long? LengthOf(IReadOnlyList<long> shape)
    {
        if (shape.Count > MaxRank || shape.Any(size => size is < 0 or > MaxLength))
        {
            return null;
        }

        var length = shape.Aggregate(1.0, (product, size) => product * size); // exact up to the limit
        return length <= MaxLength ? (long)length : null;
    }

    private static bool IsInOrder(Entry first, Entry second) =>
        first.ElementBytes == second.ElementBytes
            ? string.CompareOrdinal(first.Name, second.Name) < 0
            : first.ElementBytes > second.ElementBytes;

    private static Entry Check(Entry entry, bool anyType)
    {
        var (name, shape, dtype) = entry;
        if (FindNameError(name) is { } fault)
        {
            throw new InvalidDataException($"tensor name \"{Violation.Shorten(name)}\" {fault}");
        }

        string[] allowed = anyType ? [.. _elementBytes.Keys] : [Float32];
        if (!allowed.Contains(dtype))
        {
            throw new InvalidDataException(
                $"tensor {name} has dtype {Violation.Shorten(dtype)}, not {string.Join(" or ", allowed)}"
            );
        }

        // Built-in tasks read their tensors into arrays.
        var longest = anyType ? MaxLength : Array.MaxLength;
        return LengthOf(shape) is not { } length || length > longest
            ? throw new InvalidDataException($"tensor {name} has the impossible shape [{string.Join(',', shape)}]")
            : entry;
    }

    internal sealed record JsonEntry(
        [property: JsonPropertyName("dtype")] string Dtype,
        [property: JsonPropertyName("shape")] long[] Shape,
        [property: JsonPropertyName("data_offsets")] long[] DataOffsets
    );
}
