namespace DivCo.Formats;

/// <summary>A folder with a random name that divco created for work in progress.</summary>
public sealed record WorkingFolder(string Path) : DeletionRequest(Path);
