namespace DivCo.Training.Settings;

/// <summary>
/// Thrown if a trial can't be trained with its settings. The message names the field, the value, the allowed values and what to change.
/// </summary>
public sealed class TrainingConfigException(string message, Exception? inner = null) : Exception(message, inner);
