using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Tasks.Sampling;

/// <summary>Samples as ranks send them to each other: the length of a header, the header as JSON, and each sample's tensors.</summary>
internal static class SampleRecord
{
    public const int MaxBytes = 1 << 30;

    private static readonly JsonSerializerOptions _json = new() { TypeInfoResolver = UntrustedJson.WithoutNulls };

    /// <returns>Null if the record would have more than <see cref="MaxBytes"/>.</returns>
    public static byte[]? Encode(IReadOnlyList<SampleResult> samples)
    {
        var entries = samples.Select(sample => sample.Tensors.Select(tensor => new Entry(tensor.Name, tensor.Shape)));
        var header = JsonSerializer.SerializeToUtf8Bytes(entries, _json);
        var tensors = samples.SelectMany(sample => sample.Tensors).ToList();
        var length = sizeof(int) + header.Length + tensors.Sum(tensor => sizeof(float) * tensor.Values.LongLength);
        if (length > MaxBytes)
        {
            return null;
        }

        var record = new byte[length];
        using var stream = new MemoryStream(record);
        stream.Write(BitConverter.GetBytes(header.Length));
        stream.Write(header);
        tensors.ForEach(tensor => stream.Write(MemoryMarshal.AsBytes(tensor.Values.AsSpan())));
        return record;
    }

    /// <exception cref="InvalidDataException">The record is damaged.</exception>
    public static IReadOnlyList<SampleResult> Decode(byte[] record)
    {
        var end = 0;
        var header = Take(BitConverter.ToInt32(Take(sizeof(int))));
        var samples = UntrustedJson.Parse<List<List<Entry>>>(header, _json);
        return samples.ConvertAll(entries => new SampleResult(entries.ConvertAll(ReadTensor)));

        RowTensor ReadTensor(Entry entry)
        {
            var bytes = Take(entry.Shape.Aggregate((long)sizeof(float), (product, side) => product * side));
            return new(entry.Name, entry.Shape, MemoryMarshal.Cast<byte, float>(bytes).ToArray());
        }

        byte[] Take(long count)
        {
            if (count < 0 || count > record.Length - end)
            {
                throw new InvalidDataException($"the samples of another worker lack {count} bytes after byte {end}");
            }

            var start = end;
            end += (int)count;
            return record[start..end];
        }
    }

    private sealed record Entry(string Name, long[] Shape);
}
