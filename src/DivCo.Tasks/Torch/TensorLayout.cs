using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Torch;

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
                        $"trial.model: the network with the tensor {Tensors[0].Name} has {Parameters:N0} weights; the maximum is {MaxLength:N0}. Lower trial.model.width."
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
