namespace DivCo.Engine.Training;

/// <summary>Thrown when another process that computes for a trial has failed. A replica with its tensors there must be discarded.</summary>
public abstract class ProcessException(string message, Exception? inner) : Exception(message, inner);
