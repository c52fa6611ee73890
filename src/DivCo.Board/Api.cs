using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>
/// Calls the cluster's API for the pages. Each call contains the token of the logged-in user, so the pages can only do what this user may do.
/// </summary>
internal sealed class Api(Func<CallInvoker> calls, CancellationToken aborted)
{
    /// <summary>Maximum number of trials on a page. If a sweep has more trials, the page shows only the best ones.</summary>
    public const int MaxTrials = SweepLimits.MaxTrials;

    private const int PageSize = 1000,
        MaxPages = 100;
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(20);

    /// <summary>Time limit for a call that adds trials. The server checks their images and networks before it answers.</summary>
    private static readonly TimeSpan _checkTimeout = TimeSpan.FromMinutes(2);

    /// <summary>Creates the API for a request. ASP.NET calls this method for endpoints that have an <see cref="Api"/> as parameter.</summary>
    public static ValueTask<Api?> BindAsync(HttpContext call) =>
        new(
            new Api(
                () => call.GetEndpoint()!.Metadata.GetRequiredMetadata<Func<HttpContext, CallInvoker>>()(call),
                call.RequestAborted
            )
        );

    public async Task<IReadOnlyList<Sweep>> ListSweeps()
    {
        List<Sweep> sweeps = [];
        var request = new ListSweepsRequest { PageSize = PageSize };
        for (var page = 0; page < MaxPages; page++)
        {
            var answer = await SweepCalls.ListAsync(request, WithDeadline());
            sweeps.AddRange(answer.Sweeps);
            if (answer.NextPageToken == "")
            {
                break;
            }

            request.PageToken = answer.NextPageToken;
        }

        return sweeps;
    }

    /// <summary>Returns a sweep without its trials.</summary>
    public async Task<Sweep> GetSweep(string id)
    {
        var sweep = await SweepCalls.GetAsync(new GetSweepRequest { Id = id, WithoutTrials = true }, WithDeadline());
        sweep.Status.Trials.Clear();
        return sweep;
    }

    /// <summary>Returns the best trials, best first. Trials without a rank, such as failed ones, are left out.</summary>
    public async Task<IReadOnlyList<Trial>> GetBestTrials(string sweep, int count) =>
        [
            .. (
                await SweepCalls.ListTrialsAsync(
                    new ListTrialsRequest
                    {
                        SweepId = sweep,
                        PageSize = count,
                        OrderBy = "value",
                    },
                    WithDeadline()
                )
            ).Trials.Where(trial => trial.HasRank && !trial.Deleted),
        ];

    /// <summary>
    /// Returns the trials that explain why a sweep failed or has no ranked trial: those that failed or collapsed. Empty if the sweep has no such
    /// problem.
    /// </summary>
    /// <param name="best">The sweep's best trials.</param>
    public async Task<IReadOnlyList<Trial>> FindProblemTrials(Sweep sweep, IReadOnlyList<Trial> best)
    {
        var request = new ListTrialsRequest { SweepId = sweep.Id, PageSize = PageSize };
        if (sweep.Status.State == State.Failed)
        {
            request.States.Add(State.Failed);
        }
        else if (best.Count > 0)
        {
            return [];
        }

        var answer = await SweepCalls.ListTrialsAsync(request, WithDeadline());
        return [.. answer.Trials.Where(trial => trial.State == State.Failed || trial.Collapse is not null)];
    }

    /// <summary>
    /// Returns the trials that changed after a revision, sorted by index. If the sweep has more than <see cref="MaxTrials"/>, returns only the best
    /// ones.
    /// </summary>
    /// <param name="after">The revision that the page already has. 0 for all trials.</param>
    /// <returns>The trials, and the revision to pass to the next call.</returns>
    public async Task<(IReadOnlyList<Trial> Trials, ulong Revision)> GetChangedTrials(Sweep sweep, ulong after)
    {
        List<Trial> trials = [];
        var request = new ListTrialsRequest
        {
            SweepId = sweep.Id,
            PageSize = PageSize,
            ChangedAfter = after,
            OrderBy = sweep.Status.Counts?.Total > MaxTrials ? "value" : "index",
        };
        var revision = after;
        do
        {
            var answer = await SweepCalls.ListTrialsAsync(request, WithDeadline());
            trials.AddRange(answer.Trials);
            // Use the revision of the first answer. If a trial changes before the last answer, the next call of this method then returns it again.
            revision = request.PageToken == "" ? answer.Revision : revision;
            request.PageToken = answer.NextPageToken;
        } while (request.PageToken != "" && trials.Count < MaxTrials);
        return (trials, revision);
    }

    public async Task<Trial> GetTrial(string id) =>
        await SweepCalls.GetTrialAsync(new GetTrialRequest { Id = id }, WithDeadline());

    /// <summary>
    /// Returns a trial's reports after a step, sorted by step. There may be two reports of the same step, because the metrics of a checkpoint arrive
    /// later than its losses. This method merges them.
    /// </summary>
    public async Task<IReadOnlyList<MetricsReport>> GetHistory(string trial, int afterStep = 0)
    {
        using var call = SweepCalls.History(
            new HistoryRequest { TrialId = trial, AfterStep = afterStep },
            WithDeadline()
        );
        SortedDictionary<int, MetricsReport> reports = [];
        await foreach (var report in call.ResponseStream.ReadAllAsync(aborted))
        {
            if (!reports.TryAdd(report.Step, report))
            {
                reports[report.Step].MergeFrom(report);
            }
        }

        return [.. reports.Values];
    }

    public async Task<IReadOnlyList<Checkpoint>> ListCheckpoints(string trial) =>
        (await CheckpointCalls.ListAsync(new ListCheckpointsRequest { TrialId = trial }, WithDeadline())).Checkpoints;

    public async Task<IReadOnlyList<Sample>> ListSamples(string trial) =>
        (await CheckpointCalls.ListSamplesAsync(new ListSamplesRequest { TrialId = trial }, WithDeadline())).Samples;

    /// <param name="name">Name of the picture. Empty for the latest picture.</param>
    public AsyncServerStreamingCall<FileChunk> DownloadSample(string trial, string name, bool isSmall) =>
        CheckpointCalls.DownloadSample(
            new DownloadSampleRequest
            {
                TrialId = trial,
                Name = name,
                Small = isSmall,
            },
            WithDeadline()
        );

    /// <summary>
    /// Downloads a checkpoint. There is no deadline, because checkpoints can be large and connections slow. If the browser cancels its
    /// request, the download ends too.
    /// </summary>
    public AsyncServerStreamingCall<FileChunk> DownloadCheckpoint(string trial, string name) =>
        CheckpointCalls.Download(
            new DownloadCheckpointRequest { TrialId = trial, Name = name },
            new CallOptions(cancellationToken: aborted)
        );

    public AsyncServerStreamingCall<LogLine> Log(string trial) =>
        SweepCalls.Logs(new LogsRequest { TrialId = trial }, WithDeadline());

    /// <param name="id">Id of a sweep or a trial.</param>
    public async Task Stop(string id) => await SweepCalls.StopAsync(new StopRequest { Id = id }, WithDeadline());

    /// <param name="id">Id of a sweep or a trial.</param>
    public async Task Resume(string id) => await SweepCalls.ResumeAsync(new ResumeRequest { Id = id }, WithDeadline());

    public async Task Extend(string sweep, int moreTrials) =>
        await SweepCalls.ExtendAsync(
            new ExtendRequest { Id = sweep, MoreTrials = moreTrials },
            WithDeadline(_checkTimeout)
        );

    /// <param name="parameters">Values by field path, such as <c>tau</c>. The search chooses all other settings.</param>
    public async Task Add(string sweep, IEnumerable<KeyValuePair<string, Value>> parameters, int seeds) =>
        await SweepCalls.AddTrialsAsync(
            new AddTrialsRequest
            {
                Id = sweep,
                Parameters = { parameters.ToDictionary() },
                Seeds = seeds,
            },
            WithDeadline(_checkTimeout)
        );

    /// <summary>
    /// Returns whether the user may change a sweep. If not, the pages hide the buttons that change it. Older servers can't answer this question, so
    /// the buttons are then shown. That's safe, because servers check every change anyway.
    /// </summary>
    public async Task<bool> MayChange(Sweep sweep)
    {
        try
        {
            var access = await ClusterCalls.GetAccessAsync(new GetAccessRequest(), WithDeadline());
            return System.Enum.TryParse<AccessRole>(access.Role, ignoreCase: true, out var role)
                && (
                    role == AccessRole.Operator
                    || role == AccessRole.Submitter && access.Name == sweep.Status.SubmittedBy
                );
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unimplemented)
        {
            return true;
        }
    }

    public async Task<IReadOnlyList<Device>> ListDevices() =>
        (await ClusterCalls.ListDevicesAsync(new ListDevicesRequest(), WithDeadline())).Devices;

    // Don't create these clients in the constructor. It runs before Routes.Guard has identified the user, and before Guard can turn exceptions into pages.
    private SweepService.SweepServiceClient SweepCalls => new(calls());

    private CheckpointService.CheckpointServiceClient CheckpointCalls => new(calls());

    private ClusterService.ClusterServiceClient ClusterCalls => new(calls());

    private CallOptions WithDeadline(TimeSpan? timeout = null) =>
        new(deadline: TimeProvider.System.GetUtcNow().UtcDateTime + (timeout ?? _timeout), cancellationToken: aborted);
}
