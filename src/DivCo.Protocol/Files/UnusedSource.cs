namespace DivCo.Protocol;

/// <summary>A sweep's copy of a checkpoint, after all trials that started from it have finished or were deleted.</summary>
public sealed record UnusedSource(string Sweep, string Path) : DeletionRequest(Path, Sweep);
