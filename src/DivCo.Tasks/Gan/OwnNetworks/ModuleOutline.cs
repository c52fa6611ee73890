using DivCo.Engine.Checkpoints;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>The facts about a user's network that a <see cref="ModuleProbe"/> has found.</summary>
internal sealed record ModuleOutline
{
    /// <summary>The parameters that require gradients.</summary>
    public required TensorLayout Trained { get; init; }

    public required TensorLayout Frozen { get; init; }

    public required TensorLayout Buffers { get; init; }

    public required IReadOnlyList<StateDictEntry> StateDict { get; init; }

    /// <summary>Shape of one row of a generator's image, or a discriminator's features.</summary>
    public required long[] RowShape { get; init; }

    /// <inheritdoc cref="Alternating.INetwork.GraphValues"/>
    public long? GraphValues { get; init; }

    /// <inheritdoc cref="Alternating.INetwork.MixesRows"/>
    public required bool MixesRows { get; init; }

    /// <summary>True if a call may draw random numbers, in training or in evaluation.</summary>
    public required bool HasNoise { get; init; }

    /// <inheritdoc cref="GanTask.DrawsAlone"/>
    public bool DrawsAlone { get; init; }
}
