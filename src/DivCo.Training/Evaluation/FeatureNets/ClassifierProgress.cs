using System.Buffers.Binary;
using System.Runtime.InteropServices;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>Progress of a classifier's training. It's saved, so that an interrupted training can resume, and reported to users.</summary>
/// <param name="key">Key of the cache's entry, which has the step, the loss, the parameters and Adam's moments.</param>
/// <param name="report">Gets the progress, from 0 to 1. Null if no report is needed.</param>
internal sealed class ClassifierProgress(FeatureCache cache, string key, Action<double>? report)
{
    private const int Head = sizeof(int) + sizeof(double);

    public void Report(int step, int steps) => report?.Invoke((double)step / steps);

    /// <summary>
    /// Restores the state of an interrupted training. Returns the next step, and the sum of the losses since the start of the current pass over the
    /// data. Null if there is no intact state.
    /// </summary>
    public (int Step, double Loss)? Read(FlatTensors parameters, Adam adam)
    {
        var length = parameters.Layout.Length;
        if (cache.Read<byte>(key, Head + (3 * length * sizeof(float))) is not { } bytes)
        {
            return null;
        }

        var values = MemoryMarshal.Cast<byte, float>(bytes.AsSpan(Head));
        foreach (var (i, tensors) in All(parameters, adam).Index())
        {
            tensors.Write(0, values.Slice(i * length, length));
        }

        return (
            BinaryPrimitives.ReadInt32LittleEndian(bytes),
            BinaryPrimitives.ReadDoubleLittleEndian(bytes.AsSpan(sizeof(int)))
        );
    }

    /// <summary>Saves the state of the training. If the file can't be written, the next training starts from the beginning.</summary>
    public void Write(int step, double loss, FlatTensors parameters, Adam adam)
    {
        var length = parameters.Layout.Length;
        var bytes = new byte[Head + (3 * length * sizeof(float))];
        BinaryPrimitives.WriteInt32LittleEndian(bytes, step);
        BinaryPrimitives.WriteDoubleLittleEndian(bytes.AsSpan(sizeof(int)), loss);
        var values = MemoryMarshal.Cast<byte, float>(bytes.AsSpan(Head));
        foreach (var (i, tensors) in All(parameters, adam).Index())
        {
            tensors.Read(0, values.Slice(i * length, length));
        }

        cache.Write(key, bytes);
    }

    private static IEnumerable<FlatTensors> All(FlatTensors parameters, Adam adam) =>
        adam.Moments.Select(moment => moment.Tensors).Prepend(parameters);
}
