using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

/// <summary>Samples as ranks send them to each other: the length of a header, the header as JSON, and each sample's tensors.</summary>
internal static class SampleRecord
{
    public const int MaxBytes = 1 << 30;

    private static readonly JsonSerializerOptions _json = new()
    {
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <returns>Null if the record would have more than <see cref="MaxBytes"/>.</returns>
    public static byte[]? Encode(IReadOnlyList<SampleResult> samples)
    {
        var header = JsonSerializer.SerializeToUtf8Bytes(samples.Select(Describe), _json);
        var values = samples.SelectMany(sample => sample.Tensors.Select(tensor => tensor.Bytes));
        List<byte[]> parts = [BitConverter.GetBytes(header.Length), header, .. values];
        var length = parts.Sum(part => part.LongLength);
        if (length > MaxBytes)
        {
            return null;
        }

        var record = new byte[length];
        using var stream = new MemoryStream(record);
        parts.ForEach(part => stream.Write(part));
        return record;
    }

    /// <exception cref="InvalidDataException">The record is damaged.</exception>
    public static IReadOnlyList<SampleResult> Decode(byte[] record)
    {
        var end = 0;
        var header = Take(BitConverter.ToInt32(Take(sizeof(int))));
        var samples = UntrustedJson.Parse<List<SampleEntry>>(header, _json);
        return samples.ConvertAll(sample => new SampleResult([.. sample.Tensors.Select(ReadTensor)], sample.Measures)
        {
            Strings = sample.Strings,
        });

        RowTensor ReadTensor(FieldEntry entry)
        {
            var field = new TensorField(entry.Name, entry.Shape, entry.IsInteger);
            return new(field, Take(field.Bytes));
        }

        byte[] Take(int count)
        {
            if (count < 0 || count > record.Length - end)
            {
                throw new InvalidDataException($"the samples of another worker lack {count} bytes after byte {end}");
            }

            end += count;
            return record[(end - count)..end];
        }
    }

    private static SampleEntry Describe(SampleResult sample) =>
        new(
            [.. sample.Tensors.Select(one => new FieldEntry(one.Field.Name, one.Field.Shape, one.Field.IsInteger))],
            sample.Strings,
            sample.Measures
        );

    private sealed record SampleEntry(FieldEntry[] Tensors, IReadOnlyList<RowString> Strings, Measures Measures);

    private sealed record FieldEntry(string Name, long[] Shape, bool IsInteger);
}
