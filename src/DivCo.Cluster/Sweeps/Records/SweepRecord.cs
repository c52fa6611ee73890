using System.Text.Json;
using DivCo.Cluster.Storage;
using Orleans.Storage;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The storage of one sweep's state. Each change is appended to a journal as one batch, which contains
/// only the trials that changed. So saving a decision takes as long with 100,000 trials as with 100. From
/// time to time, the changed trials are written in pages of 1,000 trials, and the journal is truncated.
/// </summary>
/// <remarks>
/// The head is the stored <see cref="CoordinatorState"/> without its trials. It lists the current pages and the last journal
/// batch that they include. Pages that the head doesn't list were left behind by a crash, and are ignored. Two silos can't both
/// write the state: batch n + 1 can be appended to the journal only once, and the head is written only if its ETag is unchanged.
/// </remarks>
/// <param name="decisions">The file decisions.jsonl, to which each change is also written in readable form.</param>
/// <param name="written">
/// Called when a change has become visible to readers. Gets the number of the last batch and the indices of the changed trials.
/// </param>
internal sealed class SweepRecord(
    string id,
    IPersistentState<CoordinatorState> head,
    IJournal journal,
    DecisionFile decisions,
    Action<long, IEnumerable<int>> written
)
{
    private const int PageSize = 1000;

    /// <summary>Number of batches after which the journal is truncated. So opening a sweep reads at most this many batches.</summary>
    private const int MaxBatches = 500;

    private readonly HashSet<int> _stale = [];
    private long _batch;

    /// <summary>The state that the journal has, if <see cref="State"/> has since caught up with the results folder. Otherwise null.</summary>
    private CoordinatorState? _stored;

    public CoordinatorState State { get; private set; } = new();

    private string Name => NameOf(id);

    /// <summary>
    /// Loads the stored state. If the sweep is running, also writes a batch without changes. After that,
    /// new revisions are higher than all earlier ones, and the silo that coordinated the sweep before
    /// can't write any more.
    /// </summary>
    /// <param name="catchUp">Returns a state with the decisions after a turn, or the same object if that fails. Only called if the record is older than the sweep's decisions.jsonl.</param>
    public async Task Open(Func<CoordinatorState, long, CoordinatorState>? catchUp = null)
    {
        // Read the file before the journal. In the other order, another coordinator's new decision would make the journal seem old.
        var end = await Task.Run(decisions.ReadEnd);
        var state = head.State;
        List<TrialRecord> trials = [];
        for (var page = 0; page < state.Pages.Count; page++)
        {
            await foreach (var batch in journal.Read(PageName(page), state.Pages[page] - 1))
            {
                trials.AddRange(Read<List<TrialRecord>>(batch.Content));
                break;
            }
        }

        (_batch, var length, List<SweepEvent> events) = (state.Batch, state.DecisionBytes, []);
        await foreach (var batch in journal.Read(Name, state.Batch))
        {
            var change = Read<SweepChangeBatch>(batch.Content);
            state = change.Head with
            {
                Spec = change.Head.IsDeleted ? null : change.Head.Spec ?? state.Spec,
                Pages = state.Pages,
            };
            trials = state.IsDeleted ? [] : trials;
            foreach (var trial in change.Trials)
            {
                Put(trials, trial);
                _stale.Add(trial.Index / PageSize);
            }

            if (change.Head.DecisionBytes > length)
            {
                // This batch took its decisions from a decisions.jsonl of this length. Later events are appended to it.
                (length, events) = (change.Head.DecisionBytes, []);
            }

            _batch = batch.Number;
            events.AddRange(change.Events ?? []);
        }

        decisions.Open(length, state.IsDeleted ? [] : events);

        State = state with
        {
            Trials = TrialList.From([
                .. trials.Select(trial =>
                    trial.Phase.IsLive() ? trial with { Resolved = SweepPlan.Resolve(state.Spec!, trial) } : trial
                ),
            ]),
        };
        if (State.Spec is not null && catchUp is not null)
        {
            await CatchUp(end, catchUp);
        }

        if (State.Spec is null || (State.Phase.HasEnded() && _stored is null) || !await TakeOver())
        {
            written(_batch, []);
        }
    }

    /// <summary>Takes over the decisions of a sweep that has a folder, but no record. The next write saves them.</summary>
    public async Task CatchUp(Func<CoordinatorState, long, CoordinatorState> catchUp) =>
        await CatchUp(await Task.Run(decisions.ReadEnd), catchUp);

    private async Task CatchUp((long Turn, long Length) end, Func<CoordinatorState, long, CoordinatorState> catchUp)
    {
        var (recorded, lastTurn) = (State, State.EarlierTurns + _batch);
        var current = end.Turn > lastTurn ? await Task.Run(() => catchUp(recorded, lastTurn)) : recorded;
        if (!ReferenceEquals(current, recorded))
        {
            (_stored, State) = (recorded, current with { DecisionBytes = end.Length });
            decisions.Open(end.Length, []);
        }
    }

    /// <summary>Returns true if the cluster has a record of this sweep, even if the sweep was deleted.</summary>
    public static async Task<bool> Exists(IJournal journal, string id)
    {
        await foreach (var _ in journal.Read(NameOf(id), after: 0))
        {
            return true;
        }

        return false;
    }

    /// <summary>Writes the first batch of a record that was rebuilt from the sweep's results.</summary>
    /// <param name="decisionBytes">Length of the sweep's decisions.jsonl in bytes. Later decisions are appended to this file.</param>
    /// <returns>False if the sweep already has a record. Nothing is written then.</returns>
    public static async Task<bool> TryRestore(IJournal journal, string id, RebuiltSweep sweep, long decisionBytes)
    {
        var batch = new SweepChangeBatch(
            sweep.State with
            {
                Trials = [],
                DecisionBytes = decisionBytes,
            },
            [.. sweep.State.Trials],
            sweep.Events
        );
        return !await Exists(journal, id)
            && await journal.TryAppend(NameOf(id), 0, JsonSerializer.SerializeToUtf8Bytes(batch, StateJson.Options));
    }

    /// <summary>Writes the last decisions of an ended sweep to decisions.jsonl, in case a crash prevented that.</summary>
    public void CompleteDecisions() => decisions.Flush();

    /// <summary>Writes a decision to the journal, then updates <see cref="State"/>.</summary>
    /// <param name="known">
    /// The state on which the decision is based: the previous state, updated with the trials' new reports. Null if a user asked for the change.
    /// </param>
    /// <exception cref="InconsistentStateException">
    /// Another silo also coordinates this sweep and wrote first. So the state in memory is out of date.
    /// </exception>
    public async Task Write(CoordinatorState next, CoordinatorState? known = null)
    {
        List<SweepEvent> events =
            next.IsDeleted ? []
            : known is null ? [.. SweepEvent.Diff(State, next, SweepEventKind.Asked)]
            :
            [
                .. SweepEvent.Diff(State, known, SweepEventKind.Reported),
                .. SweepEvent.Diff(known, next, SweepEventKind.Decided),
            ];
        events = [.. events.Select(one => one with { Turn = next.EarlierTurns + _batch + 1, At = next.DecidedAt })];
        var changed =
            _stored is null || next.IsDeleted
                ? SweepPlan.FindChangedTrials(State, next).ToList()
                : [.. Enumerable.Range(0, next.Trials.Count)];
        var spec = ReferenceEquals(next.Spec, (_stored ?? State).Spec) ? null : next.Spec;
        var batch = new SweepChangeBatch(
            next with
            {
                Trials = [],
                Pages = [],
                Spec = spec,
            },
            [.. changed.Select(index => next.Trials[index])],
            events
        );
        if (!await journal.TryAppend(Name, _batch, JsonSerializer.SerializeToUtf8Bytes(batch, StateJson.Options)))
        {
            throw new InconsistentStateException(
                $"batch {_batch + 1} of sweep {id} was already written by another activation of its coordinator",
                $"{_batch + 1}",
                $"{_batch}"
            );
        }

        (_batch, _stored) = (_batch + 1, null);
        _stale.UnionWith(changed.Select(index => index / PageSize));
        State = next with { Trials = TrialList.From(next.Trials) };
        written(_batch, changed);
        decisions.Add(events);
        if (_batch - head.State.Batch >= MaxBatches || next.Phase.HasEnded())
        {
            await Compact();
        }
    }

    /// <returns>False if the disk or Redis is unavailable. The sweep can still be read, and its next decision tries again to write.</returns>
    private async Task<bool> TakeOver()
    {
        try
        {
            await Write(State, known: State);
            return true;
        }
        catch (Exception e) when (Obstacle.FromException(e) is not null)
        {
            return false; // the coordinator reports the problem when it saves its next decision
        }
    }

    /// <summary>Writes the pages that changed, then the head that lists them. Then removes old pages and journal batches.</summary>
    private async Task Compact()
    {
        if (decisions.Flush() is not { } length)
        {
            return;
        }

        // 0 means that the page isn't stored yet.
        var count = (State.Trials.Count + PageSize - 1) / PageSize;
        var pages = Enumerable
            .Range(0, count)
            .Select(page => page < head.State.Pages.Count ? head.State.Pages[page] : 0)
            .ToList();
        for (var page = 0; page < count; page++)
        {
            if (pages[page] == 0 || _stale.Contains(page))
            {
                var trials = State.Trials.Skip(page * PageSize).Take(PageSize).ToList();
                pages[page] = await Append(
                    PageName(page),
                    pages[page],
                    JsonSerializer.SerializeToUtf8Bytes(trials, StateJson.Options)
                );
            }
        }

        var before = head.State;
        head.State = State with { Trials = [], Pages = pages, Batch = _batch, DecisionBytes = length };
        try
        {
            await head.WriteStateAsync();
        }
        catch
        {
            // The journal still has all changes, and the next change tries again to write the head.
            head.State = before;
            throw;
        }

        _stale.Clear();
        await journal.Trim(Name, _batch);
        for (var page = 0; page < count; page++)
        {
            await journal.Trim(PageName(page), pages[page]);
        }
    }

    /// <summary>
    /// Appends a new version of a page after all existing versions, including any that a crash left behind. Returns the number of the new version.
    /// </summary>
    private async Task<long> Append(string name, long known, byte[] page)
    {
        while (!await journal.TryAppend(name, known, page))
        {
            await foreach (var there in journal.Read(name, known))
            {
                known = there.Number;
            }
        }

        return known + 1;
    }

    private static void Put(List<TrialRecord> trials, TrialRecord trial)
    {
        if (trial.Index < trials.Count)
        {
            trials[trial.Index] = trial;
        }
        else
        {
            trials.Add(trial);
        }
    }

    private static string NameOf(string id) => $"sweep/{id}";

    private string PageName(int page) => $"{Name}/trials/{page}";

    private static T Read<T>(byte[] content) =>
        JsonSerializer.Deserialize<T>(content, StateJson.Options)
        ?? throw new FolderStoreException("a batch of a sweep's journal is empty");
}

/// <summary>One change of a sweep, as the journal stores it.</summary>
/// <param name="Head">The state without its trials. Also without the spec, if the spec didn't change.</param>
/// <param name="Trials">The trials that changed.</param>
/// <param name="Events">The lines of decisions.jsonl for this change. </param>
internal sealed record SweepChangeBatch(
    CoordinatorState Head,
    IReadOnlyList<TrialRecord> Trials,
    IReadOnlyList<SweepEvent> Events
);
