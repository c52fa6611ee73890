using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>
/// Calls the cluster's API for the pages. Each call contains the token of the logged-in user, so the pages can only do what this user may do.
/// </summary>
internal sealed class Api(HttpContext call) : ClusterApi(() => GetInvoker(call), call.RequestAborted)
{
    /// <summary>Maximum number of trials on a page. If a sweep has more trials, the page shows only the best ones.</summary>
    public const int MaxTrials = SweepLimits.MaxTrials;

    private const int PageSize = 1000;

    /// <summary>Creates the API for a request. ASP.NET calls this method for endpoints that have an <see cref="Api"/> as parameter.</summary>
    public static ValueTask<Api?> BindAsync(HttpContext call) => new(new Api(call));

    /// <summary>Returns the best trials, best first. Trials without a rank, such as failed ones, are left out.</summary>
    public async Task<IReadOnlyList<Trial>> GetBestTrials(string sweep, int count)
    {
        var request = new ListTrialsRequest
        {
            SweepId = sweep,
            PageSize = count,
            OrderBy = "value",
        };
        var answer = await Sweeps.ListTrialsAsync(request, Deadline);
        return [.. answer.Trials.Where(trial => trial.HasRank && !trial.Deleted)];
    }

    /// <summary>
    /// Returns the trials that explain why a sweep failed or has no ranked trial: those that failed or collapsed. Empty if the sweep has no such
    /// problem.
    /// </summary>
    /// <param name="best">The sweep's best trials.</param>
    public async Task<IReadOnlyList<Trial>> FindProblemTrials(Sweep sweep, IReadOnlyList<Trial> best)
    {
        var hasFailed = sweep.Status.State == State.Failed;
        if (!hasFailed && best.Count > 0)
        {
            return [];
        }

        var trials = await ListFirstTrials(sweep.Id, hasFailed ? [State.Failed] : []);
        return [.. trials.Where(trial => trial.State == State.Failed || trial.Collapse is not null)];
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
            var answer = await Sweeps.ListTrialsAsync(request, Deadline);
            trials.AddRange(answer.Trials);
            // Use the revision of the first answer. If a trial changes before the last answer, the next call of this method then returns it again.
            revision = request.PageToken == "" ? answer.Revision : revision;
            request.PageToken = answer.NextPageToken;
        } while (request.PageToken != "" && trials.Count < MaxTrials);
        return (trials, revision);
    }

    /// <summary>Returns a trial's reports as they were written. The metrics of a checkpoint may follow the losses of later steps.</summary>
    public async IAsyncEnumerable<MetricsReport> ReadHistory(string trial)
    {
        using var history = Sweeps.History(new HistoryRequest { TrialId = trial }, Deadline);
        await foreach (var report in history.ResponseStream.ReadAllAsync())
        {
            yield return report;
        }
    }

    public async Task<IReadOnlyList<Sample>> ListSamples(string trial) =>
        (await Checkpoints.ListSamplesAsync(new ListSamplesRequest { TrialId = trial }, Deadline)).Samples;

    /// <summary>Returns the steps that have a picture.</summary>
    public async Task<IReadOnlyList<int>> ListPictureSteps(string trial) =>
        [.. (await ListSamples(trial)).Select(sample => DisplayText.FindStep(sample.Name)).OfType<int>()];

    /// <summary>Returns the first trials in some states, by index.</summary>
    /// <param name="states">Empty for all states.</param>
    public async Task<IReadOnlyList<Trial>> ListFirstTrials(string sweep, State[] states, int count = PageSize)
    {
        var request = new ListTrialsRequest
        {
            SweepId = sweep,
            PageSize = count,
            States = { states },
        };
        return (await Sweeps.ListTrialsAsync(request, Deadline)).Trials;
    }

    public async Task<Access> ReadAccess() => await Cluster.GetAccessAsync(new GetAccessRequest(), Deadline);

    /// <summary>Returns whether the user may change a sweep. If not, the pages hide the buttons that change it.</summary>
    public async Task<bool> MayChange(Sweep sweep)
    {
        var access = await ReadAccess();
        return access.Role == "operator" || (access.Role == "submitter" && access.Name == sweep.Status.SubmittedBy);
    }

    // Don't call this in the constructor. It runs before Routes.Guard has identified the user, and before Guard can turn exceptions into pages.
    private static CallInvoker GetInvoker(HttpContext call) =>
        call.GetEndpoint()!.Metadata.GetRequiredMetadata<Func<HttpContext, CallInvoker>>()(call);
}
