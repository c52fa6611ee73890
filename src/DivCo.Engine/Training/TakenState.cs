namespace DivCo.Engine.Training;

/// <summary>The state that a trial has taken from its source.</summary>
/// <param name="Description">A message that names the source, and says which tensors the trial has taken.</param>
/// <param name="IsWhole">True if the trial goes on exactly where the source has stopped: nothing is new, unused or restarted.</param>
public sealed record TakenState(string Description, bool IsWhole);
