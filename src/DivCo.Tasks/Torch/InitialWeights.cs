using DivCo.Engine.RandomNumbers;
using DivCo.Platform;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The initial values of tensors. A value depends only on the trial's seed, the tensor's name and the position in the tensor. So adding a layer to a
/// network doesn't change the initial weights of the other layers.
/// </summary>
internal static class InitialWeights
{
    /// <summary>Creates tensors with their initial values. They are drawn on the host, so that they are the same on every device.</summary>
    /// <param name="type">float32 in training. float64 gives the same values, for checks of the arithmetic.</param>
    public static FlatTensors Create(TensorLayout layout, ulong seed, ComputeDevice device, ScalarType? type = null)
    {
        var tensors = new FlatTensors(layout, device, type);
        Draw(tensors, seed);
        return tensors;
    }

    public static void Draw(IEnumerable<FlatTensors> groups, ulong seed)
    {
        foreach (var tensors in groups)
        {
            Draw(tensors, seed);
        }
    }

    public static void Draw(FlatTensors tensors, ulong seed)
    {
        var stream = new PhiloxSequence(seed, StreamPurpose.InitialWeight);
        var buffer = new float[Math.Min(tensors.Layout.Length, Pieces.Length)];
        foreach (var (tensor, start) in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets))
        {
            var offset = start;
            foreach (var piece in DrawPieces(tensor, stream, buffer))
            {
                tensors.Write(offset, piece.Span);
                offset += piece.Length;
            }
        }
    }

    /// <summary>Draws a tensor on all cores. Each piece overwrites the previous one in <paramref name="buffer"/>.</summary>
    private static IEnumerable<ReadOnlyMemory<float>> DrawPieces(
        TensorSpec tensor,
        PhiloxSequence stream,
        float[] buffer
    )
    {
        const int BlockLength = 2048;
        foreach (var (start, length) in Pieces.Of(tensor.Length))
        {
            Parallel.ForEach(Pieces.Of(length, BlockLength).ToArray(), block =>
                Draw(tensor, stream, start + block.Start, buffer.AsSpan(block.Start, block.Length))
            );
            yield return buffer.AsMemory(0, length);
        }
    }

    private static void Draw(TensorSpec tensor, PhiloxSequence stream, int first, Span<float> values)
    {
        var (distribution, parameter) = tensor.Initial;
        if (distribution == InitialDistribution.Constant)
        {
            values.Fill((float)parameter);
            return;
        }

        Span<double> uniforms = stackalloc double[values.Length];
        stream.Uniforms(0, NumberOf(tensor.Name), 0, uniforms, first);
        for (var i = 0; i < values.Length; i++)
        {
            var unit = distribution switch
            {
                InitialDistribution.Normal => NormalDistribution.Quantile(uniforms[i]),
                InitialDistribution.Uniform => (2 * uniforms[i]) - 1,
                InitialDistribution.Constant => 1,
            };
            values[i] = (float)(parameter * unit);
        }
    }

    // FNV-1a hash of a tensor's name, which selects its part of the random stream.
    private static uint NumberOf(string name) =>
        name.Aggregate(2166136261u, (hash, c) => unchecked((hash ^ c) * 16777619u));
}
