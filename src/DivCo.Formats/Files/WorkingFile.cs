namespace DivCo.Formats;

/// <summary>A file of divco's own bookkeeping: a lock, an unfinished write, an entry of a cache, or an old version of a record.</summary>
public sealed record WorkingFile(string Path) : DeletionRequest(Path);
