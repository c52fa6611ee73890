using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The part of a sweep's record that is in its folder: the identity and the decisions. This class remembers how the folder looked
/// when it last read or wrote it, and writes only while the folder still looks like that. All methods block.
/// </summary>
internal sealed class RecordCopy(SweepFolder folder, ILogger log)
{
    private readonly DecisionFile _decisions = new(folder, log);

    /// <summary>Keeps a reader from taking a write of this object for somebody else's.</summary>
    private readonly Lock _writing = new();

    private FolderVersion _seen = new(null, "");

    /// <summary>True if this object has written all lines of the file, and none is missing.</summary>
    private bool _canAppend;

    private bool _isDamaged;

    /// <summary>The mark that <see cref="Open"/> has found.</summary>
    public FolderMark Mark { get; private set; } = FolderMark.None;

    /// <summary>The <see cref="SweepBatch.Cluster"/> that <see cref="Open"/> has found.</summary>
    public string? Cluster { get; private set; }

    /// <summary>Reads the folder, and sets <see cref="Mark"/>.</summary>
    public FolderContent Open()
    {
        (var content, _seen) = Look(folder);
        var last = content.Doubt is null ? _decisions.ReadLast() : null;
        Mark = new FolderMark(content.Identity, last?.Writer, last?.Turn ?? 0);
        Cluster = last?.Cluster;
        _canAppend = false;
        _isDamaged = last is null;
        return content;
    }

    /// <summary>Reads the sweep in the folder. Null if its decisions are missing or damaged.</summary>
    public CoordinatorState? Read()
    {
        var state = _decisions.Read();
        _isDamaged = state is null;
        return state;
    }

    /// <summary>Returns true if somebody else has changed the folder since this object used it. Also returns <see cref="FolderContent.Doubt"/>.</summary>
    public (bool HasChanged, string? Doubt) Compare()
    {
        lock (_writing)
        {
            var (content, version) = Look(folder);
            return (version != _seen, content.Doubt);
        }
    }

    /// <summary>Gives the folder an identity, unless it has it already.</summary>
    public void WriteIdentity(string identity)
    {
        lock (_writing)
        {
            if (_seen.Identity != identity)
            {
                folder.WriteIdentity(identity);
                _seen = _seen with { Identity = identity };
            }
        }
    }

    /// <summary>Brings the folder up to date. After an error, the next call writes all of it.</summary>
    /// <param name="last">The newest batch.</param>
    /// <param name="line">That batch as JSON. Null to replace the file.</param>
    /// <param name="state">The state after that batch.</param>
    /// <exception cref="IOException">The file system reported an error, or somebody else has changed the folder.</exception>
    public void Write(SweepBatch last, byte[]? line, CoordinatorState state)
    {
        lock (_writing)
        {
            var appended = _canAppend ? line : null;
            _canAppend = false;
            PinnedFolder.Use(folder.Root, root => WriteInto(new SweepFolder(root), last, appended, state));
            _canAppend = true;
        }
    }

    private void WriteInto(SweepFolder pinned, SweepBatch last, byte[]? line, CoordinatorState state)
    {
        if (Look(pinned) is not ({ Doubt: null }, var version) || version != _seen)
        {
            throw new IOException($"{folder.Root} has changed");
        }

        WriteIdentity(state.Identity!);
        var decisions = new DecisionFile(pinned, log);
        try
        {
            if (line is not null)
            {
                decisions.Append(line);
                return;
            }

            if (_isDamaged)
            {
                decisions.KeepDamaged();
                _isDamaged = false;
            }

            DecisionFile.WriteAll(pinned.Decisions, last.CreateSnapshot(state));
        }
        finally
        {
            _seen = _seen with { Decisions = decisions.ReadVersion() };
        }
    }

    private (FolderContent Content, FolderVersion Version) Look(SweepFolder place)
    {
        var content = place.Inspect();
        try
        {
            return (content, new FolderVersion(content.Identity, new DecisionFile(place, log).ReadVersion()));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return (content with { Doubt = $"{folder.Decisions} can't be read: {e.Message}" }, new(null, ""));
        }
    }

    /// <param name="Decisions">The result of <see cref="DecisionFile.ReadVersion"/>.</param>
    private sealed record FolderVersion(string? Identity, string Decisions);
}
