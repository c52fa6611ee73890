using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Answers the API's read calls from a results folder, without a server. It reads each <see cref="StoredSweep"/>, and the
/// <see cref="TrialFiles"/> in its folder. Calls that change something need a server.
/// </summary>
public sealed class ResultsReader(string folder) : CallInvoker
{
    internal const string DeletedWarning = "has no checkpoints any more, because a user deleted them";

    private const int MaxPage = 1000;

    private readonly ResultsLayout _layout = new(folder);

    /// <summary>Cache of sweeps by id, with the versions of their files. An open browser page requests the sweeps every second.</summary>
    private readonly ConcurrentDictionary<string, (object Version, Sweep Sweep)> _read = [];

    private readonly ConcurrentDictionary<string, Heartbeat> _heartbeats = [];

    /// <summary>Returns true if a folder has results of at least one sweep, or had them until a user removed them.</summary>
    public static bool HasSweeps(string folder) =>
        Ids(folder).Any() || Directory.Exists(new ResultsLayout(folder).KnownSweeps);

    /// <summary>
    /// Returns the results folder for a path: the path itself, or its parent if the path is the folder of a single sweep.
    /// </summary>
    public static string FolderOf(string path)
    {
        var full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        return File.Exists(new SweepFolder(full).Summary) ? Path.GetDirectoryName(full)! : full;
    }

    public override AsyncUnaryCall<TResponse> AsyncUnaryCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    ) =>
        new(
            Task.Run(async () => (TResponse)await Answer(request)),
            Task.FromResult(new Metadata()),
            () => Status.DefaultSuccess,
            () => [],
            () => { }
        );

    public override AsyncServerStreamingCall<TResponse> AsyncServerStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    )
    {
        var cancel = options.CancellationToken;
        IAsyncEnumerable<object> answers = request switch
        {
            GetWholeRequest whole => ShowWhole(whole.Id),
            HistoryRequest history => GetFiles(history.TrialId).ReadReports(history.AfterStep, cancel),
            LogsRequest logs => GetFiles(logs.TrialId).ReadLog(),
            _ => throw NeedsServer(),
        };
        return new(
            new Answers<TResponse>(answers.GetAsyncEnumerator(cancel)),
            Task.FromResult(new Metadata()),
            () => Status.DefaultSuccess,
            () => [],
            () => { }
        );
    }

    public override TResponse BlockingUnaryCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    ) => throw NeedsServer();

    public override AsyncClientStreamingCall<TRequest, TResponse> AsyncClientStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options
    ) => throw NeedsServer();

    public override AsyncDuplexStreamingCall<TRequest, TResponse> AsyncDuplexStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options
    ) => throw NeedsServer();

    /// <summary>Returns a sweep at each change, for as long as a cluster that this machine can't reach, such as a job, trains it.</summary>
    /// <exception cref="RpcException">The folder has no such sweep.</exception>
    public async IAsyncEnumerable<Sweep> Follow(string id, [EnumeratorCancellation] CancellationToken cancel)
    {
        ulong? seen = null;
        while (await IsTraining(Read(id)))
        {
            var status = Read(id).Status;
            if (status.Revision != seen && !status.State.HasEnded())
            {
                seen = status.Revision;
                yield return Show(Read(id), withTrials: true);
            }

            await Task.Delay(TimeSpan.FromSeconds(1), cancel);
        }
    }

    /// <summary>Returns a sweep with the <see cref="SweepCall"/> in its folder, if there is one.</summary>
    internal static Sweep AddCall(Sweep sweep, SweepFolder folder)
    {
        try
        {
            return SweepCall.Read(folder) is { } call
                ? new(sweep) { Call = ByteString.CopyFrom(call.Encode()) }
                : sweep;
        }
        catch (IOException e)
        {
            throw new RpcException(new Status(StatusCode.DataLoss, e.Message));
        }
    }

    /// <summary>Adds the calls to the sweeps of a list. A damaged one is left out, so that it doesn't hide the other sweeps.</summary>
    internal static IEnumerable<Sweep> AddCalls(IEnumerable<Sweep> sweeps, ResultsLayout layout) =>
        sweeps.Select(sweep =>
        {
            try
            {
                return AddCall(sweep, layout.GetSweep(sweep.Id));
            }
            catch (RpcException)
            {
                return sweep;
            }
        });

    /// <summary>Returns a sweep without its trials. Null if the folder has none with this id.</summary>
    internal Sweep? FindSweep(string id) => Ids(folder).Contains(id) ? Show(Read(id), withTrials: false) : null;

    /// <summary>Returns the checkpoints that a trial has on disk, oldest first. sweep.json needn't list the trial yet.</summary>
    internal IReadOnlyList<Checkpoint> ListCheckpoints(Trial trial) => ListCheckpoints(trial, FindCheckpoints(trial));

    /// <summary>Returns a trial of the sweep as it was last read. The object is cached, so don't change it.</summary>
    /// <exception cref="RpcException">There is no such trial.</exception>
    internal Trial Find(string id) =>
        Recall(GetSweepId(id)).Status.Trials.FirstOrDefault(one => one.Id == id) ?? FindNow(id);

    private static string GetSweepId(string trialId) =>
        TrialId.TryParse(trialId, out var trial) ? trial.Sweep : trialId;

    private Trial FindNow(string id) =>
        Read(GetSweepId(id)).Status.Trials.FirstOrDefault(one => one.Id == id) ?? throw NotFound($"trial {id}");

    private async Task<bool> IsTraining(Sweep sweep)
    {
        // The servers of a killed run only save and exit.
        var files = _layout.GetSweep(sweep.Id);
        if (sweep.HasEnded() || RunFolder.ListOrphans(files).Count > 0)
        {
            return false;
        }

        return RunFolder.FindHolder(files) is not null
            || await _heartbeats.GetOrAdd(sweep.Id, _ => new Heartbeat(files.Decisions, TimeProvider.System)).IsAlive();
    }

    /// <summary>Reads a sweep. If it hasn't ended and nobody trains it, it's marked as interrupted.</summary>
    private async Task<Sweep> Observe(string id)
    {
        var isTraining = await IsTraining(Read(id));
        var sweep = Read(id);
        return isTraining || sweep.HasEnded() ? sweep : InterruptedSweep.Of(sweep);
    }

    private async IAsyncEnumerable<Sweep> ShowWhole(string id)
    {
        yield return Show(await Observe(id), withTrials: true);
    }

    private async Task<ListSweepsResponse> List(ListSweepsRequest request)
    {
        var sweeps = await Task.WhenAll(Ids(folder).Order(StringComparer.Ordinal).Select(ShowOrExplain));
        var listed = sweeps.Select(one => one.Sweep).OfType<Sweep>().Where(request.Matches).ToList();
        if (request.WithSizes)
        {
            await FolderSizes.Shared.AddTo(listed, _layout);
        }

        return new()
        {
            Sweeps = { request.WithCalls ? AddCalls(listed, _layout) : listed },
            Warnings = { _layout.DescribeMisnamedSweeps(), sweeps.Select(one => one.Warning).OfType<string>() },
        };
    }

    private async Task<Trial> ShowTrial(string id)
    {
        var trial = FindNow(id);
        if (InterruptedSweep.IsLive(trial))
        {
            var sweep = await Observe(TrialId.Parse(id).Sweep);
            trial = sweep.Status.Trials.FirstOrDefault(one => one.Id == id) ?? throw NotFound($"trial {id}");
        }

        return GetFiles(id).AddSkips(WithNewestCheckpoint(trial));
    }

    /// <summary>Reads a sweep for a list. One from another version is listed too, because its weights can be exported.</summary>
    private async Task<ListedSweep> ShowOrExplain(string id)
    {
        var otherVersion = OtherVersion.Explain(_layout.GetSweep(id));
        try
        {
            var sweep = Show(await Observe(id), withTrials: false);
            if (otherVersion is not null && sweep.Status.State == State.Interrupted)
            {
                sweep.Status.Reason = "only its own version of divco can continue it";
            }

            return new(sweep, otherVersion);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return new(Sweep: null); // it was deleted just now
        }
        catch (Exception e)
        {
            var fault = e is RpcException failure ? failure.Status.Detail : e.Message;
            return await ListedSweep.CreateUnreadable(_layout.GetSweep(id), otherVersion ?? fault);
        }
    }

    private async Task<object> Answer(object request) =>
        request switch
        {
            GetSweepRequest { WithCall: true } sweep => AddCall(
                Show(Read(sweep.Id), withTrials: false),
                _layout.GetSweep(sweep.Id)
            ),
            GetSweepRequest sweep => Show(await Observe(sweep.Id), withTrials: false),
            ListSweepsRequest sweeps => await List(sweeps),
            GetTrialRequest trial => await ShowTrial(trial.Id),
            ListTrialsRequest trials => Page(await Observe(trials.SweepId), trials),
            ListCheckpointsRequest checkpoints => new ListCheckpointsResponse
            {
                Checkpoints = { ListCheckpoints(FindNow(checkpoints.TrialId)) },
            },
            DownloadSampleRequest sample => GetFiles(sample.TrialId).ReadSample(sample),
            GetAccessRequest => new Access { Name = Environment.UserName, Role = "viewer" },
            ListSamplesRequest samples => new ListSamplesResponse
            {
                Samples = { GetFiles(samples.TrialId).ListSamples() },
            },
            _ => throw NeedsServer(),
        };

    /// <summary>Returns a page of trials like a server does, with the requested states and order.</summary>
    private ListTrialsResponse Page(Sweep sweep, ListTrialsRequest request)
    {
        var trials = sweep.Status.Trials.Where(trial =>
            (request.States.Count == 0 || request.States.Contains(trial.State))
            && (request.ChangedAfter == 0 || trial.Revision > request.ChangedAfter)
        );
        if (request.OrderBy == "value")
        {
            trials = trials.OrderBy(trial => trial.HasRank ? trial.Rank : int.MaxValue);
        }

        var from = int.TryParse(request.PageToken, out var next) ? next : 0;
        var size = request.PageSize == 0 ? MaxPage : request.PageSize;
        var page = trials.Skip(from).Take(size + 1).ToList();
        return new ListTrialsResponse
        {
            Trials = { page.Take(size).Select(WithNewestCheckpoint) },
            NextPageToken = page.Count > size ? $"{from + size}" : "",
            Revision = sweep.Status.Revision,
        };
    }

    private Sweep Show(Sweep written, bool withTrials)
    {
        var sweep = written.Clone();
        if (TrialId.TryParse(sweep.Status.Best, out var best) && IsDeleted(best))
        {
            // The sweep's decisions can't be read, and a deletion without a server doesn't change sweep.json.
            var next = sweep
                .Status.Trials.Where(trial => trial.HasRank && !IsDeleted(TrialId.Parse(trial.Id)))
                .MinBy(trial => trial.Rank);
            sweep.Status.Best = next?.Id ?? "";
            sweep.Status.BestValue = next?.Value ?? 0;
        }

        sweep.Status.Trials.Clear();
        sweep.Status.Trials.AddRange(withTrials ? written.Status.Trials.Select(WithNewestCheckpoint) : []);
        return sweep;
    }

    /// <summary>Returns a copy of a trial with the checkpoint that is on disk. A worker that shuts down saves one after the last sweep.json.</summary>
    private Trial WithNewestCheckpoint(Trial written)
    {
        var id = TrialId.Parse(written.Id);
        var isDeleted = IsDeleted(id);
        FoundCheckpoints found;
        try
        {
            found = FindCheckpoints(written);
        }
        catch (OutsideFolderException e)
        {
            // The rest of the sweep can still be shown, or deleted.
            return new Trial(written)
            {
                Checkpoint = null,
                BestCheckpoint = null,
                Sample = "",
                ResultSample = "",
                Reason = $"{written.Reason}; {e.Message}",
            };
        }

        var listed = ListCheckpoints(written, found);
        var newest = listed.LastOrDefault();
        var isOnDisk = found.Intact.Any(entry => entry.StateSha256 == newest?.StateSha256);
        return new Trial(written)
        {
            Checkpoint = isOnDisk ? newest : null,
            BestCheckpoint = listed.SkipLast(1).LastOrDefault(one => one.IsBest),
            Deleted = isDeleted,
            Sample = isDeleted ? "" : written.Sample,
            ResultSample = isDeleted ? "" : written.ResultSample,
            Warning = isDeleted ? DeletedWarning : written.Warning,
            Step = Math.Max(written.Step, newest?.Step ?? 0),
            Reason = written.Reason.EndsWith(found.Warning, StringComparison.Ordinal)
                ? written.Reason
                : written.Reason + found.Warning,
        };
    }

    /// <summary>
    /// The list of a finished trial has its recorded best and last checkpoint, as that of a server does. If one is damaged, gone or replaced, opening
    /// it fails, and no reader gets other weights in its place.
    /// </summary>
    private List<Checkpoint> ListCheckpoints(Trial trial, FoundCheckpoints found)
    {
        var id = TrialId.Parse(trial.Id);
        var onDisk = CheckpointEntry.ToHistory(found.Intact).Select(GetFiles(id).Describe).ToList();
        if (
            trial.Changes.Count > 0
            && TrainingWay.Of(Recall(id.Sweep).Spec).ListMetricBreaks(trial.Changes) is [.., var change]
        )
        {
            onDisk.ForEach(checkpoint => checkpoint.HasEarlierMetrics = checkpoint.Step <= change.Step);
        }

        if (IsDeleted(id))
        {
            return onDisk;
        }

        var listed = onDisk;
        if (trial is { State: State.Succeeded, Checkpoint: { } last })
        {
            listed = [.. listed.Where(one => one.Step < last.Step), FindRecorded(last)];
        }

        if (!InterruptedSweep.IsLive(trial) && trial is { State: not State.Interrupted, BestCheckpoint: { } best })
        {
            listed =
            [
                .. listed.Where(one => one.Step != best.Step).Append(FindRecorded(best)).OrderBy(one => one.Step),
            ];
        }

        FindBest(trial, listed)?.IsBest = true;
        return listed;

        Checkpoint FindRecorded(Checkpoint recorded)
        {
            var path = GetFolders(id).GetCheckpoint(CheckpointName.Format(recorded.Step, recorded.Epoch));
            return onDisk.Find(one => one.StateSha256 == recorded.StateSha256)
                ?? new(recorded) { TrialId = trial.Id, Path = path };
        }
    }

    /// <summary>Returns the checkpoint of a trial's best step. If the sweep still trains, a later one may just have replaced it.</summary>
    private Checkpoint? FindBest(Trial trial, List<Checkpoint> listed)
    {
        if (!trial.HasBestStep)
        {
            return null;
        }

        var goal = Recall(GetSweepId(trial.Id)).Spec.Goal.FirstOrDefault();
        return listed.Find(one => one.Step == trial.BestStep)
            ?? CheckpointAddress.FindBest(listed.Where(one => one.Step > trial.BestStep), goal);
    }

    /// <summary>Returns a sweep as it was last read. Unlike <see cref="Read"/>, it doesn't look at the folders of all trials again.</summary>
    private Sweep Recall(string id) => _read.TryGetValue(id, out var known) ? known.Sweep : Read(id);

    private bool IsDeleted(TrialId id) => _layout.GetSweep(id.Sweep).IsDeleted(id.Index);

    /// <summary>
    /// Reads the manifests of a trial's checkpoints. Those with other settings don't count. The weights are verified by the command that loads them.
    /// </summary>
    private FoundCheckpoints FindCheckpoints(Trial trial)
    {
        var id = TrialId.Parse(trial.Id);
        var hash = trial.TrialHash == "" ? null : trial.TrialHash;
        GetFolders(id).CheckLinks();
        var checkpoints = new CheckpointFolder(GetFolders(id).Checkpoints);
        return FoundCheckpoints.Read(IsDeleted(id) ? [] : checkpoints.ListNames(), known: [], name =>
            CheckpointEntry.From(checkpoints.Find(name, hash))
        );
    }

    /// <summary>Returns a sweep with all its trials. The object is cached, so don't change it.</summary>
    private Sweep Read(string id)
    {
        if (!SweepId.IsValid(id) || !File.Exists(_layout.GetSweep(id).Summary))
        {
            var others = Ids(folder)
                .OrderByDescending(other => other.StartsWith(id, StringComparison.Ordinal))
                .ThenBy(other => other, StringComparer.Ordinal)
                .ToList();
            throw NotFound($"sweep {id}", others.Count > 0 ? $"; the folder has {CountText.List(others)}" : "");
        }

        try
        {
            var version = StoredSweep.ReadVersion(_layout.GetSweep(id));
            if (!_read.TryGetValue(id, out var known) || !version.Equals(known.Version))
            {
                _read[id] = known = (version, Relocate(StoredSweep.Read(_layout.GetSweep(id)), id));
            }

            return known.Sweep;
        }
        catch (InvalidDataException e)
        {
            throw new RpcException(new Status(StatusCode.DataLoss, e.Message));
        }
    }

    /// <summary>Updates the id and the paths of a sweep, because its folder may have been copied or moved since a server wrote it.</summary>
    private Sweep Relocate(Sweep sweep, string id)
    {
        sweep.Id = id;
        sweep.Status.Results = _layout.GetSweep(id).Root;
        sweep.Status.Best = Rename(sweep.Status.Best);
        foreach (var member in sweep.Status.Front)
        {
            member.TrialId = Rename(member.TrialId);
        }

        foreach (var trial in sweep.Status.Trials)
        {
            trial.Id = Rename(trial.Id);
            var samples = GetFolders(TrialId.Parse(trial.Id)).Samples;
            trial.Sample = Move(trial.Sample, samples);
            trial.ResultSample = Move(trial.ResultSample, samples);
        }

        return sweep;

        static string Move(string file, string to) => file == "" ? "" : Path.Combine(to, Path.GetFileName(file));

        string Rename(string trial) => TrialId.TryParse(trial, out var old) ? $"{new TrialId(id, old.Index)}" : trial;
    }

    private TrialFiles GetFiles(string trialId) => GetFiles(TrialId.Parse(Find(trialId).Id));

    private TrialFiles GetFiles(TrialId id) => new(id, GetFolders(id));

    private TrialFolders GetFolders(TrialId id) => _layout.GetTrial(id);

    private static IEnumerable<string> Ids(string folder) =>
        new ResultsLayout(folder).ListSweeps().Where(sweep => File.Exists(sweep.Summary)).Select(sweep => sweep.Id);

    private RpcException NotFound(string what, string hint = "") =>
        new(new Status(StatusCode.NotFound, $"there is no {what} in {folder}{hint}"));

    private static RpcException NeedsServer() =>
        new(
            new Status(
                StatusCode.FailedPrecondition,
                "this command needs a running server; start one in this folder with 'divco serve', or name one with --server"
            )
        );

    private sealed class Answers<T>(IAsyncEnumerator<object> answers) : IAsyncStreamReader<T>
    {
        public T Current => (T)answers.Current;

        public Task<bool> MoveNext(CancellationToken cancellationToken) => answers.MoveNextAsync().AsTask();
    }
}
