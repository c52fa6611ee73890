using System.Runtime.InteropServices;
using DivCo.Training.Config;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>
/// Named tensors that are views into one flat buffer, so that an optimiser, an all-reduce or a copy can process all of them at once.
/// </summary>
internal sealed class FlatTensors : IDisposable
{
    private readonly Dictionary<string, Tensor> _views = [];
    private readonly Dictionary<string, Tensor> _leaves = [];

    /// <summary>Creates the tensors with all elements zero.</summary>
    /// <param name="type">The element type. Null for float32, which training uses.</param>
    public FlatTensors(TensorLayout layout, ComputeDevice device, ScalarType? type = null)
    {
        (Layout, Device) = (layout, device);
        Buffer = device.Zeros([layout.Length], type ?? float32).DetachFromDisposeScope();
        using var scope = NewDisposeScope();
        for (var i = 0; i < layout.Tensors.Count; i++)
        {
            var tensor = layout.Tensors[i];
            var view = Buffer.narrow(0, layout.Offsets[i], tensor.Length).view(tensor.Shape);
            _views.Add(tensor.Name, view.DetachFromDisposeScope());
            _leaves.Add(tensor.Name, view.detach().requires_grad_().DetachFromDisposeScope());
        }
    }

    public TensorLayout Layout { get; }

    public ComputeDevice Device { get; }

    /// <summary>All elements, 64-byte aligned.</summary>
    public Tensor Buffer { get; }

    /// <summary>The tensors by name, as constants: no gradients are computed for them.</summary>
    public IReadOnlyDictionary<string, Tensor> Constants => _views;

    /// <summary>The same tensors in the same storage, as leaves for which gradients are computed.</summary>
    public IReadOnlyDictionary<string, Tensor> Leaves => _leaves;

    /// <summary>Copies elements of the buffer to the host.</summary>
    /// <param name="offset">Index of the first element.</param>
    public void Read(int offset, Span<float> destination)
    {
        using var part = Buffer.narrow(0, offset, destination.Length);
        ComputeDevice.Read(part, destination);
    }

    /// <summary>Replaces elements of the buffer.</summary>
    /// <param name="offset">Index of the first element.</param>
    public void Write(int offset, ReadOnlySpan<float> values)
    {
        using var _ = no_grad();
        foreach (var (start, length) in Pieces.Of(values.Length))
        {
            using var scope = NewDisposeScope();
            Buffer.narrow(0, offset + start, length).copy_(Device.From(values.Slice(start, length), length));
        }
    }

    /// <summary>Sets all elements to zero.</summary>
    public void Clear()
    {
        using var zero = 0.ToScalar();
        Buffer.fill_(zero);
    }

    /// <summary>Copies all elements from tensors of the same layout, on any device.</summary>
    public void CopyFrom(FlatTensors other)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        Buffer.copy_(other.Buffer);
    }

    public void Dispose()
    {
        foreach (var tensor in _leaves.Values.Concat(_views.Values))
        {
            tensor.Dispose();
        }

        Buffer.Dispose();
    }
}

/// <summary>Divides the elements of a tensor into pieces, so that copying them needs little memory, and no span has 2 GiB or more.</summary>
internal static class Pieces
{
    /// <summary>Number of float32 elements in 1 MiB.</summary>
    public const int Length = 1 << 18;

    public static IEnumerable<(int Start, int Length)> Of(int elements, int most = Length)
    {
        for (var start = 0L; start < elements; start += most)
        {
            yield return ((int)start, (int)Math.Min(most, elements - start));
        }
    }
}

/// <summary>
/// The positions of named tensors in one flat buffer: in ordinal order of their names,
/// each at a multiple of 64 bytes. The gaps between them are zero.
/// </summary>
internal sealed class TensorLayout
{
    /// <summary>Number of elements in 64 bytes. The offset of each tensor is a multiple of this number.</summary>
    public const int Alignment = 64 / sizeof(float);

    /// <summary>Maximum number of elements. It leaves room to join the gradients of several networks, and still index them with 32 bits.</summary>
    private const int MaxLength = 1_000_000_000;

    /// <exception cref="TrainingConfigException">The tensors have more elements than one buffer can hold.</exception>
    public TensorLayout(IEnumerable<TensorSpec> tensors)
    {
        Tensors = [.. tensors.OrderBy(tensor => tensor.Name, StringComparer.Ordinal)];
        Offsets = new int[Tensors.Count];
        var end = 0L;
        for (var i = 0; i < Tensors.Count; i++)
        {
            Offsets[i] = (int)Math.Min(end, MaxLength);
            end += (Tensors[i].Elements + Alignment - 1) / Alignment * Alignment;
        }

        Length =
            end <= MaxLength
                ? (int)end
                : throw new TrainingConfigException(
                    FormattableString.Invariant(
                        $"trial.model: the network with the tensor {Tensors[0].Name} has {Parameters:N0} weights; the maximum is {MaxLength:N0}. Lower trial.model.width, or export a smaller network."
                    )
                );
    }

    public IReadOnlyList<TensorSpec> Tensors { get; }

    /// <summary>Index of each tensor's first element in the buffer.</summary>
    public int[] Offsets { get; }

    /// <summary>Number of elements in the buffer, including gaps.</summary>
    public int Length { get; }

    /// <summary>Number of elements in all tensors, without gaps.</summary>
    public long Parameters => Tensors.Sum(tensor => tensor.Elements);
}

/// <summary>
/// The buffers and random numbers for one call of a network. Buffers are the state that a network has in addition to its parameters, such as the
/// running statistics of batch norm.
/// </summary>
/// <param name="Kept">The buffers after the last update. The call doesn't change them. Null if the network has none.</param>
/// <param name="Result">
/// In training, the call writes here what the next update adds to the buffers: the statistics of the batch, or a difference.
/// <see cref="TensorSpec.Update"/> determines which of the two. Null in evaluation, or if the network has no buffers.
/// </param>
/// <param name="Masks">The random numbers of each layer with dropout or noise. Null in evaluation, or if there are none.</param>
/// <param name="Latents">In evaluation, the latents in host memory, which determine the noise. Null to give all rows the same noise.</param>
internal readonly record struct CallBuffers(
    FlatTensors? Kept,
    FlatTensors? Result,
    Tensor[]? Masks = null,
    Tensor? Latents = null
);

/// <summary>The buffers of a network, such as the running statistics of batch norm. They have no gradient, but each update changes them.</summary>
/// <param name="Calls">Number of calls of the network in each shard. The statistics of these calls are averaged.</param>
internal sealed record RunningStatistics(FlatTensors Tensors, int Calls)
{
    /// <summary>Returns a list with the statistics, or an empty list for a network without any.</summary>
    public static IReadOnlyList<RunningStatistics> CreateList(FlatTensors? tensors, int calls) =>
        tensors is null ? [] : [new RunningStatistics(tensors, calls)];
}

/// <summary>One tensor of a network: its name in checkpoints, its shape and its initial values.</summary>
internal sealed record TensorSpec(string Name, long[] Shape, InitialValue Initial)
{
    /// <summary>The way in which updates change a tensor that isn't a parameter. Ignored for parameters.</summary>
    public StateUpdate Update { get; init; }

    public int Length => checked((int)Elements);

    /// <summary>Number of elements. Unlike <see cref="Length"/>, it doesn't throw if the tensor is too large to create.</summary>
    public long Elements => Shape.Aggregate(1L, (product, size) => product * size);
}

/// <summary>The way in which an update changes a tensor that isn't a parameter.</summary>
internal enum StateUpdate
{
    /// <summary>A call returns the statistics of its batch, which are added to a moving average.</summary>
    MovingAverage,

    /// <summary>A call returns a difference, which is added to the tensor.</summary>
    Sum,
}

/// <summary>The initial values of a tensor: normally distributed, uniform, constant, or given for each element.</summary>
/// <param name="Parameter">Standard deviation of normal values, largest absolute value of uniform ones, or the constant.</param>
internal readonly record struct InitialValue(InitialDistribution Distribution, double Parameter)
{
    /// <summary>The given values, one for each element, in pieces. A piece is valid until the next one is read. Null for other distributions.</summary>
    public IEnumerable<ReadOnlyMemory<float>>? Values { get; private init; }

    /// <summary>Mean of the normal distribution.</summary>
    public double Mean { get; private init; }

    public static InitialValue Given(IEnumerable<ReadOnlyMemory<float>> values) =>
        new(InitialDistribution.Given, 0) { Values = values };

    /// <summary>
    /// Returns a normal distribution with the mean and standard deviation of the values, or a constant if all of them are the same.
    /// </summary>
    public static InitialValue Like(IEnumerable<ReadOnlyMemory<float>> pieces)
    {
        var values = pieces.SelectMany(MemoryMarshal.ToEnumerable);
        var (sum, count) = values.Aggregate((Sum: 0.0, Count: 0), (total, value) =>
            (total.Sum + value, total.Count + 1)
        );
        var mean = sum / count;
        var squares = values.Aggregate(0.0, (total, value) => total + ((value - mean) * (value - mean)));
        return squares == 0
            ? Constant(values.First())
            : new(InitialDistribution.Normal, Math.Sqrt(squares / count)) { Mean = mean };
    }

    public static InitialValue Normal(double deviation) => new(InitialDistribution.Normal, deviation);

    public static InitialValue Uniform(double bound) => new(InitialDistribution.Uniform, bound);

    public static InitialValue Constant(double value) => new(InitialDistribution.Constant, value);
}

internal enum InitialDistribution
{
    Constant,
    Given,
    Normal,
    Uniform,
}
