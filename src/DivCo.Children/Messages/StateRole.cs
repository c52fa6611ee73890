using System.Text.Json;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages that save and replace the state, as the two files of a checkpoint. <c>divco/_child/handlers/state.py</c> answers them.</summary>
public static class StateRole
{
    /// <summary>Checks the tensors of a checkpoint, which stay on the device. Refuses shards that have drifted apart.</summary>
    public sealed record InspectState : ChildRequest<InspectedState>;

    /// <summary>Only looks for a NaN or an infinity in the state. That costs far less than <see cref="InspectState"/>.</summary>
    public sealed record CheckFinite : ChildRequest<CheckedState>;

    /// <summary>Gives shard 0 what the others differ in, for its next <see cref="ListState"/>. It follows <see cref="InspectState"/>.</summary>
    public sealed record GatherShards : ChildRequest;

    /// <summary>Like <see cref="ListState"/>, for the tensors that are equal in all shards. It follows <see cref="InspectState"/>.</summary>
    public sealed record ListSharedState : ChildRequest<SharedState>;

    /// <summary>Describes the tensors of a checkpoint. <see cref="WriteState"/> or <see cref="ReleaseCopy"/> must follow.</summary>
    public sealed record ListState : ChildRequest<ListedState>;

    /// <summary>Writes each listed tensor to its place in its file.</summary>
    public sealed record WriteState(SafeFileHandle WeightsFile, SafeFileHandle OptimizerFile, StateEntries Entries)
        : ChildRequest;

    /// <summary>Compares the listed tensors with those of two files, bit for bit.</summary>
    public sealed record CompareState(SafeFileHandle WeightsFile, SafeFileHandle OptimizerFile, StateEntries Entries)
        : ChildRequest<ComparedState>;

    /// <summary>Lends files with the present state. The child undoes the next rehearsal or measurement with them, instead of a copy of its own.</summary>
    public sealed record LendCopy(SafeFileHandle WeightsFile, SafeFileHandle OptimizerFile, StateEntries Entries)
        : ChildRequest;

    /// <summary>Frees all that the child keeps after <see cref="ListState"/> or <see cref="LendCopy"/>.</summary>
    public sealed record ReleaseCopy : ChildRequest;

    /// <summary>Replaces the state, as if the child were new.</summary>
    public sealed record Load(SafeFileHandle WeightsFile, SafeFileHandle OptimizerFile, StateEntries Entries)
        : ChildRequest,
            IReplayed;
}

/// <summary>The tensors in the two files of a checkpoint.</summary>
public sealed record StateEntries(IReadOnlyList<TensorEntry> Weights, IReadOnlyList<TensorEntry> Optimizer);

public sealed record CheckedState(bool IsFinite);

public sealed record SharedState(IReadOnlyList<TensorForm> Weights, IReadOnlyList<TensorForm> Optimizer);

public sealed record ComparedState(bool IsEqual);

/// <param name="Checksum">Covers every bit of both files. Two different states share it with a chance of about 2^-64.</param>
/// <param name="NonFinite">The tensors with a NaN or an infinity, unless they were created with one.</param>
public sealed record InspectedState(string Checksum, IReadOnlyList<string> NonFinite);

/// <param name="Frozen">The checksum of each tensor that the training hasn't changed. The checkpoint leaves the large ones out.</param>
/// <param name="Keys">The keys that a tensor has in the module's state_dict, unless its only key is its name.</param>
/// <param name="Attributes">Describes the module's other attributes that the training hasn't changed. Only Python reads the values.</param>
/// <param name="HasDeclaredState">True if the optimizer's file has declared, found or extra state.</param>
/// <param name="NonFinite">The tensors with a NaN or an infinity, unless they were created with one.</param>
/// <param name="IsLightning">True if the step holds a LightningModule, as its attribute <c>module</c>.</param>
/// <param name="Warning">Says that the latest validation has measured weights that the files lack. Null if it hasn't.</param>
public sealed record ListedState(
    IReadOnlyList<TensorForm> Weights,
    IReadOnlyList<TensorForm> Optimizer,
    IReadOnlyDictionary<string, string> Frozen,
    IReadOnlyDictionary<string, IReadOnlyList<string>> Keys,
    IReadOnlyDictionary<string, JsonElement> Attributes,
    bool HasDeclaredState,
    IReadOnlyList<string> NonFinite,
    bool IsLightning,
    string? Warning
);
