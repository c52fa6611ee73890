namespace DivCo.Engine.Training;

/// <summary>Thrown when a trial has skipped too many updates, or its state isn't finite. A retry would fail at the same step.</summary>
public sealed class DivergedException(string message) : Exception(message);
