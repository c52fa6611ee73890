namespace DivCo.Formats;

/// <summary>A file that a client has sent, or a part of one.</summary>
public sealed record StoredUpload(string Path, bool IsNeeded) : DeletionRequest(Path);
