namespace DivCo.Engine.Checkpoints;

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
