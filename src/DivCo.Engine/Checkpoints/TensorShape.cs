namespace DivCo.Engine.Checkpoints;

/// <summary>A tensor of a trial that starts from another trial's checkpoint, by its name in checkpoints.</summary>
public sealed record TensorShape(string Name, long[] Shape)
{
    /// <summary>The network whose optimizer trains the tensor. Null for a buffer or a frozen weight.</summary>
    public string? Network { get; init; }

    public bool HasAverage { get; init; }

    /// <summary>True if an optimizer of the source has trained a tensor of this name.</summary>
    public bool WasTrained { get; init; }
}
