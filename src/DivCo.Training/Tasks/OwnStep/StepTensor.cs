using System.Text.Json.Serialization;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>A parameter, a buffer or a constant of a step.</summary>
/// <param name="Name">Its name in checkpoints, and that of the entry with its values.</param>
/// <param name="Keys">Its keys in the step's <c>state_dict</c>. A tied weight has several.</param>
/// <param name="Dtype">The element type: libtorch's number plus 1.</param>
/// <param name="Network">The attribute of the step that the tensor belongs to. Empty if it belongs to no module.</param>
internal sealed record StepTensor(
    string Name,
    IReadOnlyList<string> Keys,
    long[] Shape,
    int Dtype,
    TensorRole Role,
    string Network
)
{
    [JsonIgnore]
    public ScalarType Type => (ScalarType)(Dtype - 1);

    [JsonIgnore]
    public bool IsFloat => Type is ScalarType.Float32 or ScalarType.Float64;

    /// <summary>The type of the values in the file. Checkpoints store all but constants, and only as float32.</summary>
    [JsonIgnore]
    public ScalarType StoredType =>
        this switch
        {
            { Role: not TensorRole.Constant } => ScalarType.Float32,
            { IsFloat: true } => Type,
            _ => ScalarType.Int64,
        };

    [JsonIgnore]
    public int Length => (int)Shape.Aggregate(1L, (product, size) => product * size);

    [JsonIgnore]
    public long StoredBytes => (long)Length * (StoredType == ScalarType.Float32 ? sizeof(float) : sizeof(long));
}
