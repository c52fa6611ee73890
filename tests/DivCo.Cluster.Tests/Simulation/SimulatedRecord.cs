using DivCo.Cluster.Sweeps;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>The sweep's record and its copy in the folder, as one activation sees them. <see cref="RecordMatch"/> decides which of them counts.</summary>
internal sealed class SimulatedRecord
{
    public const string Key = "sweep";

    private readonly SimulatedCluster _cluster;
    private readonly Mistake _mistake;
    private readonly string _writer;
    private long _turn;
    private FolderMark _confirmed;
    private FolderMark? _latest;

    /// <summary>The folder as this activation last read or wrote it. Null if it wasn't mounted.</summary>
    private FolderMark? _seen;

    public SimulatedRecord(SimulatedCluster cluster, Mistake mistake)
    {
        _cluster = cluster;
        _mistake = mistake;
        _writer = Folders.CreateName();
        _seen = Folders.Look();
        _confirmed = _seen ?? FolderMark.None;
        Version = cluster.Records.VersionOf(Key);
        if (cluster.Records.Read<Stored>(Key) is not { } stored)
        {
            OpenFolder(Takeover.OnRequest);
            return;
        }

        var ownership = RecordMatch.Decide(stored.Latest, stored.Confirmed, Folders.Inspect(), _confirmed);
        if (ownership.IsLost && mistake != Mistake.SweepTrustsTheName)
        {
            cluster.Log(() => $"the record is orphaned: {ownership.Reason}");
            OpenFolder(RecordMatch.ChooseTakeover(stored.Latest, _confirmed));
            return;
        }

        State = stored.State;
        _latest = stored.Latest;
        _turn = stored.Latest.Turn;
        if (ownership.State == FolderState.Unavailable)
        {
            _writer = stored.Latest.Writer!;
            _confirmed = stored.Confirmed;
        }
    }

    public CoordinatorState State { get; private set; } = new();

    public long Version { get; private set; }

    public bool IsKnown => _latest is not null;

    public bool IsStale => Folders.Look() is { } mark && mark != _seen;

    private SimulatedFolders Folders => _cluster.Folders;

    /// <returns>False if the store has refused the write, or the folder has changed.</returns>
    public bool Write(CoordinatorState next)
    {
        if (IsStale || (!IsKnown && !Folders.IsMounted))
        {
            return false;
        }

        next = next with { Identity = State.Identity ?? Folders.Claim() };
        if (_confirmed == FolderMark.None)
        {
            _confirmed = _confirmed with { Identity = next.Identity };
            _seen = _confirmed;
            Folders.Current.Mark = _confirmed;
        }

        var latest = new FolderMark(next.Identity, _writer, _turn + 1);
        if (_cluster.Records.Write(Key, Version, new Stored(next, latest, _confirmed)) != Outcome.Written)
        {
            return false;
        }

        Version++;
        _turn++;
        _latest = latest;
        State = next;
        CompleteCopy();
        return true;
    }

    public void CompleteCopy()
    {
        if (_latest is null || _confirmed == _latest || IsStale || !Folders.IsMounted || Folders.FailsToWrite())
        {
            return;
        }

        Folders.WriteCopy(_latest, State);
        _seen = Folders.Look();
        _confirmed = _latest;
    }

    private void OpenFolder(Takeover takeover)
    {
        if (!Folders.IsMounted || Folders.Current.Decisions is not { } found)
        {
            return;
        }

        found = found with { Identity = null };
        _turn = _confirmed.Turn;
        State = SweepControl.Interrupt(found);
        if (takeover != Takeover.OnRequest && _mistake != Mistake.SweepTrustsTheName)
        {
            Write(takeover == Takeover.Continue ? found : State);
        }
    }

    private sealed record Stored(CoordinatorState State, FolderMark Latest, FolderMark Confirmed);
}
