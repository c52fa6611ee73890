using DivCo.Api.V1;
using DivCo.Board;
using DivCo.Formats;

namespace DivCo.Cluster.Results;

/// <summary>
/// Writer of a sweep's result files for users and other tools: sweep.json, trials.csv, history.parquet, TensorBoard event files,
/// an Optuna journal, and runs on an MLflow server. All of them derive from the sweep's records, so a failed write is repeated at the next change.
/// </summary>
/// <param name="folder">Folder of the sweep's results.</param>
/// <param name="mlflow">Null if no MLflow server is configured.</param>
/// <param name="getClaim">Returns the right to write into the folder. Null to write without a check.</param>
internal sealed class SweepFiles(
    string id,
    SweepFolder folder,
    MlflowClient? mlflow,
    TimeProvider time,
    ILogger log,
    Func<SweepClaim?>? getClaim = null
)
{
    /// <summary>
    /// Length of the pause after a write, as a multiple of the time that the write took. Files of large sweeps are therefore written less often.
    /// </summary>
    private const int PauseOfWork = 20;

    /// <summary>If MLflow answers with errors for more trials than this, it's out of order, and the others wait for the next write.</summary>
    private const int MaxFailedTrials = 2;

    private static readonly TimeSpan _leastPause = TimeSpan.FromSeconds(5);

    /// <summary>Time that a user waits for the last write. It's shorter than Orleans' timeout for a call.</summary>
    private static readonly TimeSpan _lastWrite = TimeSpan.FromSeconds(20);

    private readonly Dictionary<int, TrialExport> _histories = [];
    private readonly HashSet<string> _metricNames = [];
    private Task _writing = Task.CompletedTask;
    private TimeSpan _pause;
    private long? _wrote;
    private ulong? _ended;
    private ulong? _complete;
    private string? _refusedTrial;

    /// <summary>Reason why the latest write failed, for users. Empty if it succeeded.</summary>
    public string Warning { get; private set; } = "";

    private SweepClaim? Claim => getClaim?.Invoke();

    /// <summary>Reads the sweep as a server last wrote it to a folder.</summary>
    /// <exception cref="InvalidDataException">The file is missing, can't be read or is damaged. The message says which.</exception>
    public static Sweep Read(SweepFolder folder)
    {
        var file = new FileInfo(folder.Summary);
        try
        {
            folder.Resolve(folder.Summary);
            var sweep =
                file.Length <= SweepLimits.MaxBytes
                    ? ResultsJson.Read<Sweep>(File.ReadAllText(file.FullName))
                    : throw new InvalidDataException($"it has more than {SweepLimits.MaxBytes} bytes");
            return FindFault(sweep) is { } fault ? throw new InvalidDataException(fault) : sweep;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new InvalidDataException($"{file.FullName} can't be read: {e.Message}", e);
        }
    }

    /// <summary>
    /// Returns who submitted the sweep, according to its results folder. If the sweep's records were lost and somebody submits the sweep again, it
    /// still belongs to its first submitter.
    /// </summary>
    /// <param name="caller">The user who submits the sweep now, and their team. They are returned if the folder has no results yet.</param>
    /// <returns>Nulls if the results don't name a submitter, because the file is damaged.</returns>
    public static (string? Name, string? Team) FindSubmitter(SweepFolder folder, (string? Name, string? Team) caller)
    {
        try
        {
            var status = Read(folder).Status;
            var team = status.HasTeam ? status.Team : null;
            return (status.HasSubmittedBy ? status.SubmittedBy : null, team);
        }
        catch (InvalidDataException)
        {
            return File.Exists(folder.Summary) ? (null, null) : caller;
        }
    }

    /// <summary>Returns true if the files in a folder say that its sweep has succeeded.</summary>
    public static bool ShowSuccess(SweepFolder folder)
    {
        try
        {
            return Read(folder).Status.State == State.Succeeded;
        }
        catch (InvalidDataException)
        {
            return false;
        }
    }

    /// <summary>Writes the files in the background. Does nothing if they were written a moment ago, unless the sweep has ended.</summary>
    public void Update(Func<Sweep> getSweep, bool hasEnded)
    {
        var isDue = _writing.IsCompleted && (_wrote is not { } at || time.GetElapsedTime(at) >= _pause);
        if (!hasEnded)
        {
            _complete = null;
        }

        if (!hasEnded && !isDue)
        {
            return;
        }

        // Write the final state only once. A resumed sweep can end again with a new revision, so compare the revisions.
        var sweep = getSweep();
        if (hasEnded && _complete == sweep.Status.Revision)
        {
            return;
        }

        _complete = hasEnded ? sweep.Status.Revision : null;
        Enqueue(sweep, hasEnded);
    }

    /// <summary>Writes in the background that the sweep is interrupted. The server that continues it replaces these files.</summary>
    public void MarkInterrupted(Sweep sweep) => Enqueue(InterruptedSweep.Of(sweep), hasEnded: false);

    /// <summary>Waits until the latest background write has finished.</summary>
    public Task Flush() => _writing;

    /// <summary>Waits a limited time for the latest background write, and returns a warning for users. Empty if everything is written.</summary>
    public async Task<string> WaitForWrite()
    {
        await _writing.WaitAsync(_lastWrite, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return _writing.IsCompleted || Warning != ""
            ? Warning
            : $"the result files or MLflow are still incomplete after {_lastWrite.TotalSeconds} s; the server only completes them if it keeps running";
    }

    private void Enqueue(Sweep sweep, bool hasEnded)
    {
        var before = _writing;
        _writing = Task.Run(async () =>
        {
            await before;
            await Write(sweep, hasEnded);
        });
    }

    private async Task Write(Sweep sweep, bool hasEnded)
    {
        var start = time.GetTimestamp();
        TimeSpan? work = null;
        try
        {
            foreach (var trial in sweep.Status.Trials.Where(trial => !History(sweep, trial).IsUpToDate(trial)))
            {
                Claim?.Require(); // don't read the reports of another sweep
                await History(sweep, trial).Update(trial, Claim);
            }

            Replace(folder.Summary, ResultsJson.WriteInParts(sweep).Append("\n"));
            Replace(folder.TrialTable, TrialsCsv.WriteLines(sweep.Status.Trials));
            Replace(folder.OptunaJournal, OptunaJournal.WriteLines(sweep, _histories));

            // The history is large, so write it only when a trial has ended. A resumed trial can end again with a new revision, so compare the
            // revisions.
            var ended = sweep
                .Status.Trials.Where(trial => trial.EndedAt is not null)
                .Select(trial => trial.Revision)
                .DefaultIfEmpty()
                .Max();
            if (hasEnded || ended != _ended)
            {
                await Claim.WriteAsync(folder.Root, pinned =>
                    HistoryTable.Write(new SweepFolder(pinned), sweep, _metricNames)
                );
                _ended = ended;
            }

            // MLflow comes last, so an unreachable server doesn't block the files. Nor do its retries count as work.
            work = time.GetElapsedTime(start);
            if (mlflow is not null)
            {
                await SendToMlflow(sweep, mlflow);
            }

            Warning = "";
        }
        catch (Exception e)
        {
            // Result files are optional, so not even an unexpected error may fail the sweep.
            var isExpected =
                e is IOException or UnauthorizedAccessException or HttpRequestException or InvalidDataException;
            Warning = $"can't {(e is HttpRequestException ? "log to MLflow" : "update the result files")}: {e.Message}";
            log.LogWarning(isExpected ? null : e, "{Sweep}: {Warning}; retrying at the next change", id, Warning);
        }

        _wrote = time.GetTimestamp();
        var least = (work ?? time.GetElapsedTime(start)) * PauseOfWork;
        _pause = least > _leastPause ? least : _leastPause;
    }

    /// <summary>Sends each trial, even if MLflow fails for another one. Pictures come last, so that they don't block any metrics.</summary>
    /// <exception cref="HttpRequestException">MLflow lacks something.</exception>
    private async Task SendToMlflow(Sweep sweep, MlflowClient client)
    {
        List<HttpRequestException> failures = [];
        foreach (var trial in sweep.Status.Trials)
        {
            try
            {
                await History(sweep, trial).Send(trial, client);
            }
            catch (HttpRequestException e) when (MlflowRules.IsRefusal(e))
            {
                _refusedTrial ??= $"it has refused {trial.Id}: {e.Message}";
            }
            catch (HttpRequestException e) when (e.StatusCode is not null && failures.Count < MaxFailedTrials)
            {
                failures.Add(e);
            }
        }

        foreach (var history in _histories.Values)
        {
            await history.SendPictures(client);
        }

        if ((failures.FirstOrDefault()?.Message ?? _refusedTrial ?? client.Refusal) is { } reason)
        {
            throw new HttpRequestException(reason);
        }
    }

    /// <summary>Writes a file part by part, so that the text of a large sweep is never in memory as a whole.</summary>
    private void Replace(string path, IEnumerable<string> parts)
    {
        Claim.Write(path, pinned => AtomicFile.Write(pinned, WriteParts));

        void WriteParts(FileStream file)
        {
            using var writer = new StreamWriter(file, bufferSize: 1 << 14, leaveOpen: true);
            foreach (var part in parts)
            {
                writer.Write(part);
            }
        }
    }

    /// <summary>Returns what a sweep from a file lacks, although readers rely on it. Null if it lacks nothing.</summary>
    private static string? FindFault(Sweep sweep) =>
        sweep switch
        {
            { Spec: null } => "it has no spec",
            { Status: null } => "it has no status",
            _ when !ListTrialIds(sweep.Status).All(id => TrialId.TryParse(id, out _)) =>
                "it names a trial without a valid id",
            _ when !sweep
                    .Status.Trials.Select(trial => trial.TimeSpent)
                    .Append(sweep.Status.TimeSpent)
                    .All(IsPossible) => "it has a time_spent that is no duration",
            _ => null,
        };

    private static bool IsPossible(TimeSpent? time)
    {
        const double MaxSeconds = 1e11; // their sum still fits into a TimeSpan
        double[] seconds = time is null
            ? []
            : [time.Queued, time.Preparing, time.Training, time.Repeating, time.Blocked, time.DeviceSeconds];
        return Array.TrueForAll(seconds, one => Math.Abs(one) <= MaxSeconds);
    }

    private static IEnumerable<string> ListTrialIds(SweepStatus status) =>
        [
            .. status.Trials.Select(trial => trial.Id),
            .. status.Front.Select(member => member.TrialId),
            .. status.Best == "" ? [] : new[] { status.Best },
        ];

    private TrialExport History(Sweep sweep, Trial trial)
    {
        var index = TrialId.Parse(trial.Id).Index;
        if (!_histories.TryGetValue(index, out var history))
        {
            var events = folder.GetEvents(index);
            folder.CheckLinks(events);
            folder.GetTrial(index).CheckLinks();
            history = new TrialExport(sweep.Spec, folder.GetTrial(index), events) { MetricNames = _metricNames };
            _histories.Add(index, history);
        }

        return history;
    }
}
