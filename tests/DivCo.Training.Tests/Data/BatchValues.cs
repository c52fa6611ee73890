using System.Runtime.InteropServices;
using DivCo.Training.Data;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Data;

/// <summary>The rows of a <see cref="BatchSource"/>, each as the values of its tensors by name.</summary>
internal static class BatchValues
{
    /// <summary>Returns the rows of the first steps, four for each.</summary>
    public static List<Dictionary<string, double[]>> Draw(
        BatchSource source,
        int steps,
        int shards = 1,
        bool balance = false
    )
    {
        var config = PairedTrials.Config(shards);
        var read = source.CreateReader(config with { Dataset = config.Dataset with { Balance = balance } });
        return
        [
            .. from step in Enumerable.Range(0, steps)
            from shard in Enumerable.Range(0, shards)
            let batch = read(step, shard)
            from row in Enumerable.Range(0, config.BatchSize / shards)
            select ToValues(source, batch, row),
        ];
    }

    public static Dictionary<string, double[]> ReadRow(BatchSource source, int index) =>
        source
            .Fields.Zip(source.ReadRow(index))
            .ToDictionary(one => one.First.Name, one => ToNumbers(one.First, one.Second));

    private static double[] ToNumbers(TensorField field, ReadOnlySpan<byte> bytes) =>
        field.IsInteger
            ? Array.ConvertAll(MemoryMarshal.Cast<byte, long>(bytes).ToArray(), value => (double)value)
            : Array.ConvertAll(MemoryMarshal.Cast<byte, float>(bytes).ToArray(), value => (double)value);

    private static Dictionary<string, double[]> ToValues(BatchSource source, byte[][] batch, int row) =>
        source
            .Fields.Zip(batch)
            .ToDictionary(
                one => one.First.Name,
                one => ToNumbers(one.First, one.Second.AsSpan(row * one.First.Bytes, one.First.Bytes))
            );
}
