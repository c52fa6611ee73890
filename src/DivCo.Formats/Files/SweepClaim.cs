namespace DivCo.Formats;

/// <summary>
/// The right to write into a sweep's folder. A sweep's record and its folder share a random identity, and the right lasts while the folder has it.
/// A user may remove, rename or replace the folder at any time, so writers use <see cref="ClaimedWrites"/>.
/// </summary>
/// <param name="identity">The identity in the writer's record.</param>
public sealed class SweepClaim(SweepFolder folder, string identity)
{
    private readonly Lock _checking = new();

    /// <summary>The latest turn that the folder has had. An earlier copy of the folder has the same identity, but fewer turns.</summary>
    private long _latestTurn;

    public SweepFolder Folder => folder;

    public string Identity => identity;

    /// <summary>Reads the folder, and returns whose it is now. Never throws.</summary>
    public Ownership Check() => Check(folder);

    /// <exception cref="IOException">The folder isn't the writer's now. It may come back, so it's safe to retry.</exception>
    public void Require() => Require(folder);

    /// <inheritdoc cref="Require()"/>
    /// <param name="place">The sweep's folder under another path.</param>
    internal void Require(SweepFolder place)
    {
        if (Check(place) is { IsOwn: false } lost)
        {
            throw new IOException(lost.Reason);
        }
    }

    private Ownership Check(SweepFolder place)
    {
        var ownership = place.Inspect().Judge(identity);
        var known = Volatile.Read(ref _latestTurn);
        if (!ownership.IsOwn || LastTurn.Read(place.Decisions) is not { } turn)
        {
            return ownership;
        }

        lock (_checking)
        {
            _latestTurn = Math.Max(_latestTurn, turn);
        }

        // The coordinator either gives such a copy a new identity, or adds the missing turn.
        return turn < known
            ? new(FolderState.Unavailable, $"{folder.Root} was replaced with an earlier copy")
            : ownership;
    }
}
