namespace DivCo.Training.PythonSteps;

/// <summary>A tensor of a trial, by its name in checkpoints.</summary>
internal sealed record TensorShape(string Name, long[] Shape)
{
    /// <summary>False for a frozen tensor of a step.</summary>
    public bool IsTrained { get; init; } = true;
}
