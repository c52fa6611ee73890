namespace DivCo.Training.Checkpoints;

/// <summary>The tensors that a Python step takes from another trial's checkpoint.</summary>
/// <param name="Rows">The rows to take of each tensor, or null to take all of it.</param>
/// <param name="New">The weights whose optimizer starts anew, even if they have values of the source.</param>
/// <param name="IsFork">True if both trials end at the same step.</param>
internal sealed record TakenTensors(
    IReadOnlyDictionary<string, ClassRows?> Rows,
    IReadOnlyList<string> New,
    bool IsFork
);
