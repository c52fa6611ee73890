using System.Net.ServerSentEvents;
using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;

namespace DivCo.Board;

/// <summary>Reads a sweep for one page, again and again. It only asks for trials if the sweep has a new revision.</summary>
/// <param name="after">The revision of the trials that the page already has.</param>
internal sealed class SweepFeed(Api cluster, string id, ulong after, CurveChoice choice)
{
    private const int MostBest = 5;

    /// <summary>A search trains its baseline early, so the page only looks for it among this many trials.</summary>
    private const int BaselineReach = 100;

    private readonly CurveUpdates _curves = new(cluster, choice);
    private Sweep? _sweep;
    private SweepOverview? _overview;
    private bool? _mayAct;
    private ulong? _listedRevision;
    private IReadOnlyList<Trial> _unfinished = [];

    /// <summary>Returns the best trials. If settings have several seeds, returns the best trial of each, so that one setting can't fill all cards.</summary>
    public static async Task<IReadOnlyList<Trial>> ChooseBest(Api cluster, Sweep sweep)
    {
        if (sweep.Status.Means.Count == 0)
        {
            return await cluster.GetBestTrials(sweep.Id, MostBest);
        }

        var means = new SeedMeans(sweep.Status);
        var count = sweep.Status.Means.Take(MostBest).Sum(mean => mean.Trials.Count);
        var best = await cluster.GetBestTrials(sweep.Id, count);
        return
        [
            .. best.DistinctBy(trial => means.Find(trial.Id)?.Trials[0] ?? DisplayText.Index(trial)).Take(MostBest),
        ];
    }

    /// <summary>Returns the parameters of <see cref="SweepPage"/>.</summary>
    public async Task<object> ReadPage()
    {
        var sweep = await cluster.GetSweepAsync(id);
        _mayAct ??= await cluster.MayChange(sweep);
        if (sweep.Status.Revision != _sweep?.Status.Revision)
        {
            _overview = await ReadOverview(sweep);
        }

        _sweep = sweep;
        return new
        {
            Sweep = sweep,
            Overview = _overview,
            Routes.Now,
            MayAct = _mayAct,
        };
    }

    /// <summary>Returns events with the rows and the curves of the trials that have changed.</summary>
    public async Task<IEnumerable<SseItem<string>>> ListData()
    {
        var sweep = _sweep!;
        IReadOnlyList<Trial> changed = [];

        // If the sweep's records were lost and restored, its revisions start again at a small number. Then send all trials.
        var known = sweep.Status.Revision < after && _listedRevision != sweep.Status.Revision ? 0 : after;
        var isRevised = sweep.Status.Revision != _listedRevision;
        if (isRevised || sweep.Status.Counts?.Running > 0)
        {
            // Unfinished trials are compared at a step that they share, so a report of one can reorder the others. Their times grow without a revision.
            var unfinished = await cluster.ListFirstTrials(id, [State.Running, State.Stopped, State.Queued]);
            _unfinished = [.. unfinished.Where(trial => trial.StartedAt is not null)];
        }

        if (isRevised)
        {
            // In sweeps with several seeds or metrics, a result can also change the ranks of other trials, so send all trials.
            var isReordered = sweep.Status.Means.Count > 0 || sweep.Spec.Goal.Count > 1;
            (changed, after) = await cluster.GetChangedTrials(sweep, isReordered ? 0 : known);
            _listedRevision = sweep.Status.Revision;
        }

        var rows = TrialColumns.Create(sweep, [.. changed.UnionBy(_unfinished, trial => trial.Id)], after);
        var advanced = changed.Where(trial => trial.Revision > known).Select(trial => (sweep, trial));
        return [Live.Data("trials", rows), .. await _curves.Next(advanced)];
    }

    private async Task<SweepOverview> ReadOverview(Sweep sweep)
    {
        var best = await ChooseBest(cluster, sweep);
        var way = TrainingWay.Of(sweep.Spec);
        var pictured = best.Where(way.ExpectsPictures).ToList();
        if (way.MayHaveBaseline && sweep.Status.Counts?.Total > best.Count && !best.Any(trial => trial.IsBaseline))
        {
            var first = await cluster.ListFirstTrials(id, [], BaselineReach);
            var baselines = first.Where(trial => trial.HasRank && !trial.Deleted && trial.IsBaseline);
            pictured.AddRange(baselines.OrderBy(trial => trial.Rank).Take(1));
        }

        var cards = await Task.WhenAll(
            pictured.Select(async trial => new ShownTrial(sweep, trial, await cluster.ListPictureSteps(trial.Id)))
        );
        var stopped = sweep.Status.Counts?.Stopped > 0 ? await cluster.ListFirstTrials(id, [State.Stopped]) : [];
        var queued = sweep.Status.Counts?.Queued > 0 ? await cluster.ListFirstTrials(id, [State.Queued]) : [];
        var problems = await cluster.FindProblemTrials(sweep, best);
        return new(best, cards, problems, stopped.Count(IsStoppedByUser), queued.Any(trial => trial.NeedsInexact));
    }

    /// <summary>If a rule has stopped a trial, the rule's reason is also that of the trial's state.</summary>
    private static bool IsStoppedByUser(Trial trial) =>
        !trial.Deleted
        && (trial.StoppingReason == "" || !trial.Reason.StartsWith(trial.StoppingReason, StringComparison.Ordinal));
}
