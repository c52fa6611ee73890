namespace DivCo.Formats;

/// <summary>The answer to whether a sweep's folder belongs to a record.</summary>
/// <param name="Reason">Why it doesn't, as shown to users. Empty if it does.</param>
public sealed record Ownership(FolderState State, string Reason)
{
    public static readonly Ownership Own = new(FolderState.Own, "");

    public bool IsOwn => State == FolderState.Own;

    /// <summary>True if the record is orphaned, because its folder is gone or has another sweep.</summary>
    public bool IsLost => State is FolderState.Removed or FolderState.Replaced;
}
