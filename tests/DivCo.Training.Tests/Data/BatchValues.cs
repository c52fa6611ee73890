using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Tasks.Data;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Data;

/// <summary>The rows of a <see cref="BatchSource"/>, each as the values of its tensors by name.</summary>
internal static class BatchValues
{
    /// <summary>Returns the rows of the first steps, four for each.</summary>
    public static List<Dictionary<string, double[]>> Draw(BatchSource source, int steps, bool balance = false)
    {
        var config = PairedTrials.Config(1);
        config = config with { Dataset = config.Dataset with { Balance = balance } };
        return
        [
            .. from step in Enumerable.Range(0, steps)
            from row in source.DrawRows(config, step)
            select source
                .Fields.Zip(source.ReadRow(config.Seed, row))
                .ToDictionary(one => one.First.Name, one => ToNumbers(one.First, one.Second)),
        ];
    }

    private static double[] ToNumbers(TensorField field, ReadOnlySpan<byte> bytes) =>
        field.IsInteger
            ? Array.ConvertAll(MemoryMarshal.Cast<byte, long>(bytes).ToArray(), value => (double)value)
            : Array.ConvertAll(MemoryMarshal.Cast<byte, float>(bytes).ToArray(), value => (double)value);
}
