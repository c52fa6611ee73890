using DivCo.Engine.Checkpoints;
using ScalarType = TorchSharp.torch.ScalarType;

namespace DivCo.Tasks.Gan;

/// <summary>Writer for the files that TorchSharp's <c>Module.load</c> reads. It needs neither libtorch nor the module's class.</summary>
internal static class TorchSharpWeights
{
    public const string Ending = ".dat";

    private static readonly Dictionary<ScalarType, Action<BinaryWriter, float>> _writers = new()
    {
        [ScalarType.Float32] = (file, value) => file.Write(value),
        [ScalarType.Float64] = (file, value) => file.Write((double)value),
        [ScalarType.Int64] = (file, value) => file.Write((long)value),
        [ScalarType.Int32] = (file, value) => file.Write((int)value),
        [ScalarType.Byte] = (file, value) => file.Write((byte)value),
        [ScalarType.Bool] = (file, value) => file.Write(value != 0),
    };

    public static bool CanWrite(ScalarType type) => _writers.ContainsKey(type);

    /// <summary>Writes the number of entries, and then for each its key, type, shape and values.</summary>
    /// <param name="entries">The entries of one network.</param>
    /// <param name="weights">The tensors of a checkpoint.</param>
    /// <exception cref="CheckpointException">An entry has no tensor, or an unknown type.</exception>
    public static void Write(string path, IReadOnlyList<StateDictEntry> entries, IReadOnlyList<TensorRecord> weights)
    {
        var tensors = weights.ToDictionary(tensor => tensor.Name);
        using var file = new BinaryWriter(File.Create(path));
        file.Write7BitEncodedInt(entries.Count);
        foreach (var entry in entries)
        {
            if (
                !Enum.TryParse<ScalarType>(entry.Type, out var type)
                || !CanWrite(type)
                || !tensors.TryGetValue(entry.SharedWith ?? entry.Name, out var tensor)
            )
            {
                throw new CheckpointException(
                    CheckpointFault.Foreign,
                    CheckpointFolder.WeightsFile,
                    $"has no tensor for the entry '{Formats.Violation.Shorten($"{entry.Name} {entry.Type}")}' of its manifest"
                );
            }

            file.Write(entry.Name.Split('.', 2)[1]);
            foreach (var number in (long[])[(long)type, tensor.Shape.Count, .. tensor.Shape])
            {
                file.Write7BitEncodedInt64(number);
            }

            var write = _writers[type];
            foreach (var value in tensor.Values.Span)
            {
                write(file, value);
            }
        }
    }
}
