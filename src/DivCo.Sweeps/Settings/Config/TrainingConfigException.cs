using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Thrown if a trial can't be trained with its settings. The message names the field, the value, the allowed values and what to change.
/// </summary>
public sealed class TrainingConfigException(string message, Exception? inner = null) : Exception(message, inner)
{
    /// <summary>True if this build can't show that it continues another build's checkpoint exactly. The trial then waits for a decision.</summary>
    public bool IsFailedUpgrade { get; init; }

    /// <summary>Splits the message into its field and the rest.</summary>
    public Violation ToViolation() =>
        Message.Split(": ", 2) is [var field, var reason] ? new(field, reason.TrimEnd('.')) : new("trial", Message);
}
