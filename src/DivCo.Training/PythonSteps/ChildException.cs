namespace DivCo.Training.PythonSteps;

/// <summary>Thrown when the child process of a user's step fails. The child can't be used afterwards.</summary>
/// <param name="message">One line that says what is wrong. A traceback or the child's last output may follow.</param>
public sealed class ChildException(ChildFault fault, string message, Exception? inner = null)
    : Exception(message, inner)
{
    public ChildFault Fault => fault;

    /// <summary>True if this machine lacks a permission, a package or a file that another one may have.</summary>
    public bool IsMissing { get; init; }

    /// <summary>True if the step's own Dataset can't give a row. The trial can go on once its file is mended.</summary>
    public bool IsBadRow { get; init; }

    /// <summary>Returns a refusal that <see cref="IsMissing"/>.</summary>
    public static ChildException Missing(string message, Exception? inner = null) =>
        new(ChildFault.Refused, message, inner) { IsMissing = true };
}

/// <summary>The cause of a <see cref="ChildException"/>.</summary>
public enum ChildFault
{
    /// <summary>The step has raised an exception or broken a rule. A new child would do the same.</summary>
    Refused,

    /// <summary>A checkpoint belongs to other tensors than the step has now.</summary>
    Changed,

    /// <summary>The device has run out of memory.</summary>
    Shortage,

    /// <summary>The GPU has failed.</summary>
    Device,

    /// <summary>The child has ended, or has answered with nonsense.</summary>
    Crash,
}
