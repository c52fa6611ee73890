using System.Text.Json.Serialization;

namespace DivCo.Engine.Checkpoints;

/// <summary>An entry in the <c>state_dict</c> of a user's TorchSharp network. A checkpoint stores each tensor once, and as float32.</summary>
/// <param name="Name">The network, a dot, and the key, such as <c>generator.norm.num_batches_tracked</c>.</param>
/// <param name="Type">TorchSharp's name of the type in the module, such as Int64.</param>
/// <param name="SharedWith">The name under which the checkpoint has the tensor. Null if that's <paramref name="Name"/>.</param>
public sealed record StateDictEntry(
    string Name,
    string Type,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? SharedWith = null
);
