namespace DivCo.Formats;

/// <summary>A folder that a refused command has created. The deletion fails if anything is in it.</summary>
public sealed record EmptyFolder(string Path) : DeletionRequest(Path);
