using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions that compare a sweep's record with its folder. The record counts only if the folder is as the record left it. In every
/// other case the folder says which sweep it is, and how far it has come.
/// </summary>
internal static class RecordMatch
{
    /// <summary>Decides whether a folder belongs to a record.</summary>
    /// <param name="latest">The mark that the folder has when it has caught up with the record's last turn.</param>
    /// <param name="confirmed">The last mark that the record knows to be on disk. A crash or a full disk leaves the folder between the two.</param>
    /// <param name="found">The mark that the folder has now.</param>
    public static Ownership Decide(FolderMark latest, FolderMark confirmed, FolderContent folder, FolderMark found)
    {
        var ownership = folder.Judge(latest.Identity);
        if (ownership.State == FolderState.Replaced && found == confirmed)
        {
            return Ownership.Own; // the record has taken the folder over, but hasn't written its identity yet
        }

        var isConfirmed = found.Writer == confirmed.Writer && found.Turn == confirmed.Turn;
        var isBetween = found.Writer == latest.Writer && found.Turn >= confirmed.Turn && found.Turn <= latest.Turn;
        if (!ownership.IsOwn || found.Writer is null || isConfirmed || isBetween)
        {
            return ownership;
        }

        return new(
            FolderState.Replaced,
            $"{folder.Path} has other decisions (up to turn {found.Turn}) than its record (up to turn {latest.Turn})"
        );
    }

    /// <summary>Decides what becomes of the sweep in a folder that doesn't belong to the record with its id.</summary>
    /// <inheritdoc cref="Decide"/>
    public static Takeover ChooseTakeover(FolderMark latest, FolderMark found)
    {
        if (found.Identity is null || found.Identity != latest.Identity)
        {
            return Takeover.OnRequest;
        }

        return found.Turn > latest.Turn ? Takeover.Continue : Takeover.Stop;
    }
}

/// <summary>
/// The ways in which a cluster takes over the sweep in a folder. A takeover gives the folder a new identity. If the folder still
/// has that of the old record, this can't wait, because the trials of the old record would go on writing into it.
/// </summary>
internal enum Takeover
{
    /// <summary>The sweep is only shown, until a user changes it.</summary>
    OnRequest,

    /// <summary>The record is older than the folder, so the sweep goes on from the folder.</summary>
    Continue,

    /// <summary>The folder is an earlier copy. The sweep is as it was then, and waits for a user to resume it.</summary>
    Stop,
}
