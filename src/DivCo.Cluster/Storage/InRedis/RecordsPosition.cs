namespace DivCo.Cluster.Storage;

/// <summary>A point in the history of the records in Redis, as one server sees it.</summary>
/// <param name="Id">The <see cref="RecordsIdentity"/>. Null if Redis has no records.</param>
/// <param name="Branch">
/// A random text that a server replaces when it notices a rollback, so that all servers notice it. Null before the first rollback.
/// </param>
/// <param name="Count">
/// A number that this server raises before each write, and once a second. With a shared one, the others could make up for its loss.
/// </param>
internal sealed record RecordsPosition(string? Id, string? Branch, long Count)
{
    /// <summary>Returns what has happened to the records since a server knew them at this position.</summary>
    public RecordsChange Compare(RecordsPosition stored)
    {
        if (stored.Id != Id)
        {
            return stored.Id is null ? RecordsChange.Emptied : RecordsChange.Replaced;
        }

        return stored.Branch != Branch || stored.Count < Count ? RecordsChange.RolledBack : RecordsChange.None;
    }
}

internal enum RecordsChange
{
    None,

    /// <summary>Redis has no records. They may still come back.</summary>
    Emptied,

    /// <summary>Redis has records with another identity.</summary>
    Replaced,

    /// <summary>Redis has an older state of these records, from a backup, a replica or a power failure.</summary>
    RolledBack,
}
