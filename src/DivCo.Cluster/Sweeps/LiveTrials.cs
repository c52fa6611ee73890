using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Cache of the latest report of each queued or running trial. Also decides which trials to poll next, and numbers the sweep's
/// changes. The number of a change is its revision. A client that knows revision r asks for all changes after r. Revisions are
/// based on the sweep's stored state, not on a clock, so they keep growing when the coordinator moves to another silo.
/// </summary>
internal sealed class LiveTrials(TimeProvider time, ILogger log)
{
    private static readonly TimeSpan _deadline = TimeSpan.FromSeconds(10);

    /// <summary>Time without an answer after which users see that a trial's report is old. A trial whose silo has died answers again sooner.</summary>
    private static readonly TimeSpan _outdated = TimeSpan.FromSeconds(30);

    /// <summary>If a client asks for the sweep, reports that are younger than this are used without polling the trials again.</summary>
    private static readonly TimeSpan _fresh = TimeSpan.FromMilliseconds(200);

    /// <summary>Number of trials that are polled per second even if they reported no change, to find those whose silo died.</summary>
    private const int PolledPerSecond = 100;

    /// <summary>
    /// A revision is the number of the last saved turn, followed by this many bits that count the changes since then.
    /// At five changes per second, 28 bits last for more than a year. A double can still represent every revision exactly.
    /// </summary>
    private const int BitsBetweenTurns = 28;

    private readonly Dictionary<int, TrialReport> _reports = [];
    private readonly Dictionary<int, long> _revisions = [];
    private readonly Dictionary<int, (int Run, bool Stop, int Checkpoints, string? Last)> _sentOrders = [];
    private readonly Dictionary<int, long> _answeredAt = [];
    private readonly Dictionary<int, long> _silentSince = [];
    private readonly HashSet<int> _notified = [];
    private Task _poll = Task.CompletedTask;
    private long? _polledAt;
    private long? _first;

    /// <summary>The latest reports of the queued and running trials, by trial index.</summary>
    public IReadOnlyDictionary<int, TrialReport> Reports => _reports;

    public long Revision { get; private set; }

    /// <summary>Returns the revision at which the trial last changed. If that isn't known, returns a later one.</summary>
    public long RevisionOf(int trial) => _revisions.GetValueOrDefault(trial, _first ?? 0);

    /// <summary>
    /// Returns true if a trial may have changed after a revision. If a client knows a revision higher
    /// than the current one, the sweep's records were lost since. Every trial then counts as changed.
    /// </summary>
    public bool HasChanged(int trial, ulong after) => after > (ulong)Revision || (ulong)RevisionOf(trial) > after;

    /// <summary>Gives the sweep and these trials a new revision.</summary>
    /// <param name="turn">Number of the latest saved turn of the sweep. 0 if nothing was written.</param>
    public void BumpRevision(long turn, IEnumerable<int> trials)
    {
        Revision = Math.Max(Revision + 1, turn << BitsBetweenTurns);
        _first ??= Revision;
        foreach (var trial in trials)
        {
            _revisions[trial] = Revision;
        }
    }

    /// <summary>Marks a trial that reported a change, so that the coordinator polls it in its next round.</summary>
    public void Notify(int trial) => _notified.Add(trial);

    /// <summary>
    /// Makes the coordinator send instructions to all live trials in its next round. Needed after a user
    /// changed something that affects all of them, such as the priority. The coordinator can't detect
    /// such a change by itself, because it compares only the run, the stop request and the checkpoints.
    /// </summary>
    public void NotifyAll(IEnumerable<TrialRecord> live) => _notified.UnionWith(live.Select(trial => trial.Index));

    /// <summary>
    /// Sends instructions to each queued or running trial if they changed, if the trial reported
    /// a change, or if it was silent for too long. Returns the reports of these trials.
    /// </summary>
    public async Task<Dictionary<int, TrialReport>> SendOrders(
        IReadOnlyList<TrialRecord> live,
        Func<TrialRecord, Task<TrialReport>> order
    )
    {
        var silence = TimeSpan.FromSeconds(Math.Max(1, live.Count / PolledPerSecond)) - TimeSpan.FromMilliseconds(100);
        var due = live.Where(trial =>
                HasUpdate(trial)
                || !_answeredAt.TryGetValue(trial.Index, out var answeredAt)
                || time.GetElapsedTime(answeredAt) >= silence
            )
            .ToList();

        // Devices go to the trials that ask first. Trial 0 must be among them, because the child of a check may be waiting for it.
        var isStart = due is [{ Index: 0, Phase: TrialPhase.Queued }, ..] && !_sentOrders.ContainsKey(0);
        var leaders = isStart ? 1 : 0;
        foreach (var trial in due)
        {
            _notified.Remove(trial.Index);
            _sentOrders[trial.Index] = OrderOf(trial);
        }

        // Only these answers reach the decisions. If those for clients counted too, a watched trial would escape its time limit.
        var first = await Poll(due[..leaders], order);
        var reports = first.Concat(await Poll(due[leaders..], order)).ToDictionary();
        foreach (var index in reports.Keys)
        {
            _answeredAt[index] = time.GetTimestamp();
        }

        return reports;
    }

    /// <summary>Returns true if a live trial hasn't received its current instructions yet, or has reported a change.</summary>
    public bool HasUpdates(IEnumerable<TrialRecord> live) => live.Any(HasUpdate);

    /// <summary>Polls all live trials, unless that was done a moment ago.</summary>
    public async Task Refresh(IReadOnlyList<TrialRecord> live, Func<TrialRecord, Task<TrialReport>> status)
    {
        if (_poll.IsCompleted && (_polledAt is not { } at || time.GetElapsedTime(at) >= _fresh))
        {
            var indices = live.Select(trial => trial.Index).ToHashSet();
            foreach (var ended in _reports.Keys.Where(index => !indices.Contains(index)).ToList())
            {
                _reports.Remove(ended);
            }

            _poll = Poll(live, status);
            await _poll;
            _polledAt = time.GetTimestamp();
        }

        await _poll;
    }

    /// <summary>Polls all trials at once. If a trial doesn't answer in time, it's polled again in the next round.</summary>
    private async Task<Dictionary<int, TrialReport>> Poll(
        IReadOnlyList<TrialRecord> trials,
        Func<TrialRecord, Task<TrialReport>> request
    )
    {
        var answers = await Task.WhenAll(
            trials.Select(async trial =>
            {
                try
                {
                    return (trial.Index, Report: (TrialReport?)await request(trial).WaitAsync(_deadline, time));
                }
                catch (Exception e)
                {
                    log.LogWarning("trial {Index} did not answer: {Message}", trial.Index, e.Message);
                    _answeredAt.Remove(trial.Index);
                    NoteSilence(trial.Index);
                    return (trial.Index, Report: null);
                }
            })
        );
        var reports = answers
            .Where(answer => answer.Report is not null)
            .ToDictionary(answer => answer.Index, answer => answer.Report!);
        var changed = reports
            .Where(entry => !_reports.TryGetValue(entry.Key, out var known) || known.Revision != entry.Value.Revision)
            .ToList();
        foreach (var (index, report) in reports)
        {
            _reports[index] = report;
            _silentSince.Remove(index);
        }

        if (changed.Count > 0)
        {
            BumpRevision(turn: 0, changed.Select(entry => entry.Key));
        }

        return reports;
    }

    /// <summary>Replaces the reason in the last report of a trial that has been silent for long, because it may no longer be true.</summary>
    private void NoteSilence(int trial)
    {
        _silentSince.TryAdd(trial, time.GetTimestamp());
        var reason =
            $"hasn't answered its sweep for more than {_outdated.TotalSeconds} s, so its step may be out of date; check the network between the servers";
        if (
            time.GetElapsedTime(_silentSince[trial]) >= _outdated
            && _reports.GetValueOrDefault(trial) is { } last
            && last.Reason != reason
        )
        {
            // With another revision, the trial's next answer counts as a change.
            _reports[trial] = last with { Reason = reason, Waiting = reason, HasProblem = true, Revision = 0 };
            BumpRevision(turn: 0, [trial]);
        }
    }

    private bool HasUpdate(TrialRecord trial) =>
        _notified.Contains(trial.Index)
        || !_sentOrders.TryGetValue(trial.Index, out var sent)
        || sent != OrderOf(trial);

    private static (int, bool, int, string?) OrderOf(TrialRecord trial) =>
        (trial.Run, trial.Stop, trial.Checkpoints.Count, trial.Checkpoints.LastOrDefault()?.Name);
}
