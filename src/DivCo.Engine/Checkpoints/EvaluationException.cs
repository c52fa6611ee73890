namespace DivCo.Engine.Checkpoints;

/// <summary>
/// Thrown if an evaluation isn't possible, for example because of an invalid setting or the wrong weights. The message says what to do.
/// </summary>
public sealed class EvaluationException(string message, Exception? cause = null) : Exception(message, cause);
