namespace DivCo.Engine.Training;

/// <summary>The cause of a refusal to load a checkpoint: the training no longer computes what it did when the checkpoint was saved.</summary>
public sealed class ChangedTrainingException(string message) : Exception(message);
