using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using Orleans.Storage;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The storage of one sweep's state. Each change is appended to a journal as one batch, which contains only the trials that changed.
/// From time to time, a snapshot is appended, and the batches before it are removed. Two silos can't both write the
/// state, because batch n + 1 can be appended only once. The sweep's folder has a copy of the journal, see <see cref="RecordCopy"/>.
/// </summary>
/// <remarks>
/// The journal counts only while the folder belongs to it, see <see cref="RecordMatch"/>. Otherwise it's orphaned: this class ignores it,
/// and shows what the folder has. So it counts again if the folder comes back. If another sweep gets the id first, it moves into a file.
/// </remarks>
/// <param name="folder">The sweep's folder in the results.</param>
/// <param name="cluster">Name of this cluster. Null unless its records are in Redis.</param>
/// <param name="written">Called when a change has become visible to readers. Gets the number of the turn and the indices of the changed trials.</param>
internal sealed class SweepRecord(
    string id,
    IJournal journal,
    SweepFolder folder,
    string? cluster,
    TimeProvider time,
    ILogger log,
    Action<long, IEnumerable<int>> written
)
{
    /// <summary>
    /// A snapshot is due after this many batches, plus one for every <see cref="TrialsPerExtraBatch"/>
    /// trials. So the time that snapshots add to a decision doesn't grow with the number of trials.
    /// </summary>
    private const int MaxBatches = 500,
        TrialsPerExtraBatch = 20;

    private readonly RecordCopy _copy = new(folder, log);
    private readonly Heartbeat _heartbeat = new(folder.Decisions, time);
    private readonly string _name = $"decisions/{id}";
    private long _firstBatch;
    private long _lastBatch;
    private long _turn;
    private string _writer = CreateRandomText();

    /// <summary>The newest batch of <see cref="State"/> in the journal. Null unless <see cref="IsKnown"/>.</summary>
    private SweepBatch? _last;

    /// <summary>The last mark that the folder is known to have on disk.</summary>
    private FolderMark _confirmed = FolderMark.None;

    /// <summary>The sweep in the journal, if the folder doesn't belong to it. Otherwise null.</summary>
    private OrphanedRecord? _orphaned;

    /// <summary>True if the folder says that the sweep is running, and another cluster may be the one that trains it.</summary>
    private bool _mayRunElsewhere;

    /// <summary>The sweep. Without a record, it's the one in the folder, as stopped. It has no spec if there is none either.</summary>
    public CoordinatorState State { get; private set; } = new();

    /// <summary>The work of the trials that were training when the sweep in the folder was interrupted.</summary>
    public IReadOnlyList<UnreportedWork> Unreported { get; private set; } = [];

    /// <summary>True if this cluster has a record of the sweep, and the folder belongs to it or can't be reached.</summary>
    public bool IsKnown => _last is not null;

    /// <summary>The number of trials that may have records of their own. After a crash during a deletion, only the journal knows them.</summary>
    public int StoredTrials => Math.Max(State.Trials.Count, _orphaned?.State.Trials.Count ?? 0);

    /// <summary>The right to write into the sweep's folder. Null unless <see cref="IsKnown"/>.</summary>
    public SweepClaim? Claim => State.Identity is { } identity ? new(folder, identity) : null;

    /// <summary>Why the folder of a known sweep couldn't be reached at the last look. Null if it could.</summary>
    public string? Unavailable { get; private set; }

    /// <summary>Another cluster on this results folder that was training the sweep, and would go on after a restart. Null if there is none.</summary>
    public string? OtherCluster { get; private set; }

    /// <summary>Tells users that the first write has replaced the record of an earlier sweep. Null if it hasn't.</summary>
    public string? Notice { get; private set; }

    /// <summary>
    /// Loads the stored state, or that in the sweep's folder. Call it once. If the sweep is running, also writes a batch without
    /// changes. After that, new revisions are higher than all earlier ones, and the silo that coordinated the sweep before can't write.
    /// </summary>
    /// <exception cref="InconsistentStateException">Another silo also coordinates this sweep, and has just written.</exception>
    public async Task Open()
    {
        var batches = await ReadJournal();
        var content = await Task.Run(_copy.Open);
        _confirmed = _copy.Mark;
        if (
            batches is not [.., { Sweep.IsDeleted: false } last]
            || await Task.Run(() => IsOfOtherVersion(batches))
            || TryRead(() => SweepBatch.Combine(batches)) is not { } stored
        )
        {
            await OpenFolder(Takeover.OnRequest);
            return;
        }

        var ownership = RecordMatch.Decide(last.Mark, last.Confirmed, content, _copy.Mark);
        if (ownership.IsLost)
        {
            await ThrowIfOvertaken(); // then the folder is only ahead of what was read
            log.LogInformation("{Sweep}: its record is orphaned, because {Reason}", id, ownership.Reason);
            _orphaned = new OrphanedRecord(last, stored, ownership);
            await OpenFolder(RecordMatch.ChooseTakeover(last.Mark, _copy.Mark));
            return;
        }

        _last = last;
        _turn = last.Turn;
        State = stored;
        Unavailable = content.Doubt;
        if (Unavailable is not null)
        {
            // The folder may have the last lines of the previous writer, so new batches must continue its series.
            _writer = last.Writer;
            _confirmed = last.Confirmed;
        }
        else
        {
            await Blocker.TryWrite(() => Task.Run(folder.MarkKnown), log);
        }

        if (!State.Phase.HasEnded() && await TryWrite(State))
        {
            return;
        }

        written(_turn, []);
        if (_confirmed.Writer is not null)
        {
            await CompleteCopy(); // a missing file stays missing, because a user may be removing the folder
        }
    }

    /// <summary>
    /// Looks at the folder, and returns true if it has changed behind this record, which must then be opened anew.
    /// Also updates <see cref="Unavailable"/>.
    /// </summary>
    public async Task<bool> IsStale()
    {
        var (hasChanged, doubt) = await Task.Run(_copy.Compare);
        if (!IsKnown)
        {
            return hasChanged;
        }

        var wasUnavailable = Unavailable is not null;
        if (doubt is null)
        {
            return hasChanged || wasUnavailable;
        }

        Unavailable = doubt;
        if (!wasUnavailable)
        {
            log.LogWarning("{Sweep} waits: {Reason}", id, doubt);
            written(_turn, []);
        }

        return false;
    }

    /// <exception cref="InconsistentStateException">Another silo also coordinates this sweep, and has written since this one.</exception>
    public async Task ThrowIfOvertaken()
    {
        if (await journal.Read(_name, _lastBatch).AnyAsync())
        {
            throw CreateOvertaken();
        }
    }

    /// <summary>
    /// Writes a decision to the journal and to the folder, then updates <see cref="State"/>. If the sweep
    /// has no record yet, it gets a new identity, and takes over the folder.
    /// </summary>
    /// <exception cref="InconsistentStateException">
    /// Another silo also coordinates this sweep and wrote first. So the state in memory is out of date.
    /// </exception>
    /// <exception cref="IOException">The decision can't be written, or the folder has changed since it was made.</exception>
    public async Task Write(CoordinatorState next)
    {
        var wasKnown = IsKnown;
        var before = State;
        if (!next.IsDeleted)
        {
            next = next with { Identity = State.Identity ?? CreateRandomText() };
            await PrepareFolder(next);
        }

        var notice = _orphaned is { } old ? await Task.Run(() => Keep(old)) : Notice;
        var stored = wasKnown ? before : new CoordinatorState();
        var changed = SweepPlan.FindChangedTrials(stored, next).ToList();
        var batch = new SweepBatch
        {
            Turn = _turn + 1,
            Sweep = ReferenceEquals(next.Spec, stored.Spec) ? next with { Spec = null } : next,
            Count = next.Trials.Count,
            Trials = [.. changed.Select(index => next.Trials[index])],
            Cluster = cluster,
            Confirmed = _confirmed,
            Writer = _writer,
        };
        var line = batch.ToJson();
        await Append(line);
        _turn = batch.Turn;
        _orphaned = null;
        _mayRunElsewhere = false;
        OtherCluster = null;
        Notice = notice;
        if (!next.IsDeleted)
        {
            await WriteCopy(batch, line, next);
        }

        _last = next.IsDeleted ? null : batch;
        State = next with { Trials = TrialList.From(next.Trials) };
        written(_turn, changed);

        var isLong = _lastBatch - _firstBatch >= MaxBatches + (next.Trials.Count / TrialsPerExtraBatch);
        var isTakeover = !wasKnown && (before.Spec is not null || _lastBatch > 1);
        if (isLong || isTakeover || next.IsDeleted || (next.Phase.HasEnded() && !stored.Phase.HasEnded()))
        {
            await Compact(batch);
        }
    }

    /// <summary>Removes the journal of a sweep that is deleted.</summary>
    public async Task DeleteJournal()
    {
        await journal.Delete(_name);
        _firstBatch = 0;
        _lastBatch = 0;
        _orphaned = null;
    }

    /// <summary>Writes the copy if it lacks a turn, because a crash or an error came before its last line.</summary>
    public async Task CompleteCopy()
    {
        if (_last is { } last && _confirmed != last.Mark)
        {
            await WriteCopy(last, line: null, State);
        }
    }

    /// <summary>
    /// Returns true if another cluster trains the sweep now. Users must not change it here then.
    /// Takes a few seconds if the folder's sweep is running, but its cluster is gone.
    /// </summary>
    public async Task<bool> IsTrainedElsewhere() => _mayRunElsewhere = _mayRunElsewhere && await _heartbeat.Listen();

    /// <summary>Shows other machines that this cluster trains the sweep. Ignores errors: trials report problems of the file system.</summary>
    public async Task Touch()
    {
        if (Claim is not { } claim)
        {
            return;
        }

        var touching = Task.Run(() =>
        {
            claim.Require();
            _heartbeat.Touch();
        });
        await touching.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static string CreateRandomText() => Guid.NewGuid().ToString("N");

    /// <summary>Also looks at the journal, because a user may have removed the folder of such a sweep to use its id again.</summary>
    private bool IsOfOtherVersion(List<SweepBatch> batches) =>
        OtherVersion.Explain(folder) is not null
        || batches
            .SelectMany(batch => batch.Trials)
            .SelectMany(trial => trial.Parameters.Fields.Keys)
            .Distinct()
            .Any(path => ParameterPath.Find(path) is null);

    /// <summary>Returns no batches if one can't be read. The folder's copy counts then.</summary>
    private async Task<List<SweepBatch>> ReadJournal()
    {
        List<SweepBatch?> batches = [];
        await foreach (var (number, content) in journal.Read(_name, after: 0))
        {
            batches.Add(TryRead(() => SweepBatch.Parse(content)));
            _firstBatch = number - batches.Count + 1;
            _lastBatch = number;
        }

        return batches.Contains(null) ? [] : [.. batches.OfType<SweepBatch>()];
    }

    /// <summary>Returns null if the journal is damaged, or has values that only another build knows.</summary>
    private T? TryRead<T>(Func<T> read)
        where T : class
    {
        try
        {
            return read();
        }
        catch (InvalidDataException e)
        {
            log.LogWarning("{Sweep}: its record can't be read, so only its folder counts: {Fault}", id, e.Message);
            return null;
        }
    }

    /// <summary>Loads the sweep from its folder, because the journal has no sweep that the folder belongs to.</summary>
    private async Task OpenFolder(Takeover takeover)
    {
        var found = await Task.Run(_copy.Read);
        if (found is not { Spec: not null })
        {
            written(_turn, []);
            return;
        }

        found = found with { Identity = null };
        _turn = _copy.Mark.Turn;
        _mayRunElsewhere = !found.Phase.HasEnded();
        OtherCluster = _mayRunElsewhere ? await Task.Run(FindOtherCluster) : null;
        var deleted = await Task.Run(() => Enumerable.Range(0, found.Trials.Count).Where(folder.IsDeleted).ToList());
        State = SweepControl.MarkDeleted(SweepControl.Interrupt(found), deleted);
        Unreported = takeover == Takeover.Continue ? [] : await Task.Run(() => UnreportedWork.Read(found, folder));
        var isLeftToOthers = takeover == Takeover.Continue && (OtherCluster is not null || await IsTrainedElsewhere());
        if (takeover == Takeover.OnRequest || isLeftToOthers)
        {
            written(_turn, []);
            return;
        }

        var cause = takeover == Takeover.Continue ? ", so the cluster has gone back to older records" : "";
        log.LogWarning("{Sweep}: {Reason}{Cause}; the folder counts", id, _orphaned!.Ownership.Reason, cause);
        if (!await TryWrite(takeover == Takeover.Continue ? found : State))
        {
            written(_turn, []);
        }
    }

    /// <summary>A cluster without a note doesn't use these results, so the folder has come from elsewhere.</summary>
    private string? FindOtherCluster() =>
        _copy.Cluster is { } writer && writer != cluster && File.Exists(folder.Results.GetRedisNote(writer))
            ? writer
            : null;

    /// <summary>Checks that a decision still concerns the sweep in the folder, and writes its spec there.</summary>
    private async Task PrepareFolder(CoordinatorState next)
    {
        var (hasChanged, doubt) = await Task.Run(_copy.Compare);
        if (hasChanged && (doubt is null || !IsKnown))
        {
            await ThrowIfOvertaken();
            throw new IOException($"{folder.Root} has just changed");
        }

        // Write the spec only if it changed, so that a sweep can be stopped even if the disk is full or missing.
        if (!next.Spec!.Equals(State.Spec))
        {
            if (IsKnown && doubt is not null)
            {
                throw new IOException(doubt);
            }

            await Task.Run(() => folder.WriteSpec(next.Spec));
        }

        // Usually the journal comes first, and says how the folder looked. But all new folders look alike.
        if (_confirmed == FolderMark.None)
        {
            await Task.Run(() => _copy.WriteIdentity(next.Identity!));
            _confirmed = _confirmed with { Identity = next.Identity };
        }
    }

    /// <summary>Saves a record that was orphaned in a file, before its journal gets another sweep. Returns a notice for users.</summary>
    private string? Keep(OrphanedRecord old)
    {
        var path = Path.Combine(folder.Results.Orphaned, $"{id}-{old.State.Identity}-{old.Last.Turn}.jsonl");
        DurableFolder.Create(folder.Results.Orphaned);
        DecisionFile.WriteAll(path, old.Last.CreateSnapshot(old.State));
        return old.Ownership.State == FolderState.Removed && State.Spec is null
            ? $"{old.Ownership.Reason}, so {id} trains again from the start; the record of the earlier sweep is now {path}"
            : null;
    }

    /// <returns>False if the disk or Redis is unavailable. The sweep can still be read, and its next decision tries again to write.</returns>
    private async Task<bool> TryWrite(CoordinatorState next)
    {
        try
        {
            await Write(next);
            return true;
        }
        catch (Exception e) when (Blocker.FromException(e) is not null)
        {
            return false; // the coordinator reports the problem when it saves its next decision
        }
    }

    /// <summary>Appends a snapshot, then removes the batches before it. After a crash in between, the journal still gives the same state.</summary>
    private async Task Compact(SweepBatch last)
    {
        var first = _lastBatch + 1;
        last = last with { Confirmed = _confirmed };
        foreach (var batch in last.CreateSnapshot(State))
        {
            await Append(batch.ToJson());
        }

        await journal.Trim(_name, first);
        _firstBatch = first;
        if (IsKnown)
        {
            await WriteCopy(last, line: null, State);
        }
    }

    private async Task Append(byte[] batch)
    {
        if (!await journal.TryAppend(_name, _lastBatch, batch))
        {
            throw CreateOvertaken();
        }

        _lastBatch++;
    }

    private InconsistentStateException CreateOvertaken() =>
        new(
            $"batch {_lastBatch + 1} of sweep {id} was already written by another activation of its coordinator",
            $"{_lastBatch + 1}",
            $"{_lastBatch}"
        );

    /// <summary>Ignores errors, because the journal has the decision. <see cref="CompleteCopy"/> and the next decision try again.</summary>
    private async Task WriteCopy(SweepBatch last, byte[]? line, CoordinatorState state)
    {
        try
        {
            await Task.Run(() => _copy.Write(last, line, state));
            _confirmed = last.Mark;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException) { }
    }

    private sealed record OrphanedRecord(SweepBatch Last, CoordinatorState State, Ownership Ownership);
}
