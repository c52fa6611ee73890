namespace DivCo.Engine.Checkpoints;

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
