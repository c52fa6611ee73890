namespace DivCo.Training.Checkpoints;

/// <summary>Thrown if a checkpoint can't be written, read or trusted. The message names the file and the reason.</summary>
public sealed class CheckpointException(CheckpointFault fault, string file, string reason, Exception? inner = null)
    : Exception($"{file}: {reason}", inner)
{
    /// <summary>Kind of failure.</summary>
    public CheckpointFault Fault { get; } = fault;

    /// <summary>Path of the file or folder with the problem.</summary>
    public string File { get; } = file;

    /// <summary>Reason, without the file's path.</summary>
    public string Reason { get; } = reason;

    internal static CheckpointException CannotWrite(string file, Exception cause) =>
        new(CheckpointFault.Storage, file, $"cannot be written: {cause.Message}", cause);
}

/// <summary>Kinds of checkpoint failures. Callers use them to decide what to do next.</summary>
public enum CheckpointFault
{
    /// <summary>The folder or one of its files doesn't exist.</summary>
    Missing,

    /// <summary>A file is incomplete or was changed after it was written.</summary>
    Damaged,

    /// <summary>The checkpoint is intact, but it isn't the requested one: its format, trial, step, quorum epoch or manifest differs.</summary>
    Foreign,

    /// <summary>A different checkpoint already has this name.</summary>
    Conflict,

    /// <summary>The file system reported an error (full, read-only, no permission). A retry may succeed.</summary>
    Storage,
}
