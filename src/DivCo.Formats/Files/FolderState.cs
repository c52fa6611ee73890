namespace DivCo.Formats;

public enum FolderState
{
    Own,

    /// <summary>The folder can't be reached now, so nobody knows whose it is. Wait for it.</summary>
    Unavailable,

    /// <summary>A user has removed or renamed the folder.</summary>
    Removed,

    /// <summary>The folder has another sweep, or another copy of this one.</summary>
    Replaced,
}
