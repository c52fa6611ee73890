using System.Globalization;
using System.Text;
using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using DivCo.Sweeps;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>Handles the requests of a sweep's page: the page itself, its updates, its data and its buttons.</summary>
internal static class SweepEndpoints
{
    private const int Cards = 5;

    public static async Task<IResult> Page(HttpContext call, Api cluster, string id)
    {
        var sweep = await cluster.GetSweepAsync(id);
        var best = await ChooseCards(cluster, sweep);
        return await Html.Page<SweepPage>(
            call,
            new
            {
                Sweep = sweep,
                Best = best,
                ProblemTrials = await cluster.FindProblemTrials(sweep, best),
                Routes.Now,
                MayAct = await cluster.MayChange(sweep),
            }
        );
    }

    /// <summary>Streams updates: the parts of the page when they change, and the rows and curves of trials that have changed.</summary>
    /// <param name="after">The revision that the page already has.</param>
    /// <param name="column">Metrics that have a column in the page's table.</param>
    public static IResult Updates(
        HttpContext call,
        Api cluster,
        string id,
        ulong after,
        string[] column,
        [AsParameters] CurveChoice choice
    )
    {
        var curves = new CurveUpdates(cluster, choice);
        var seen = 0UL;
        IReadOnlyList<Trial> best = [];
        bool? mayAct = null;
        IReadOnlyList<Trial> problemTrials = [];
        return Live.Stream(call, async () =>
        {
            var sweep = await cluster.GetSweepAsync(id);
            mayAct ??= await cluster.MayChange(sweep);
            IReadOnlyList<Trial> changed = [];
            List<Trial> advanced = [];
            if (sweep.Status.Revision != seen)
            {
                best = await ChooseCards(cluster, sweep);
                problemTrials = await cluster.FindProblemTrials(sweep, best);
                // If the sweep's records were lost and restored, its revisions start again at a small number. Then send all trials.
                after = sweep.Status.Revision < after ? 0 : after;

                // In sweeps with several seeds or metrics, a result can also change the ranks of other trials, so send all trials.
                var isReordered = sweep.Status.Means.Count > 0 || sweep.Spec.Goal.Count > 1;
                var known = after;
                (changed, after) = await cluster.GetChangedTrials(sweep, isReordered ? 0 : after);
                advanced.AddRange(changed.Where(trial => trial.Revision > known));
                seen = sweep.Status.Revision;
            }

            var facts = await Live.RenderPart<SweepFacts>(
                call,
                "facts",
                new
                {
                    Sweep = sweep,
                    Best = best,
                    ProblemTrials = problemTrials,
                    Routes.Now,
                    MayAct = mayAct,
                }
            );
            var table = new TrialColumns(sweep, column, Routes.Now);
            if (changed.Any(table.Lacks))
            {
                return [Live.Reload]; // A trial has a new metric, for which the page's table has no column.
            }

            if (advanced.Count(trial => trial.State.HasEnded()) > CurveUpdates.MostTrials)
            {
                return [Live.Reload]; // The page was hidden for long, and only needs some of these curves.
            }

            var cards = await Live.RenderPart<BestTrials>(call, "best", new { Sweep = sweep, Best = best });
            var rows = Live.Data("trials", new { revision = after, rows = changed.Select(table.Row) });
            var lines = await curves.Next(sweep, advanced);
            return changed.Count == 0 ? [facts, cards, .. lines] : [facts, cards, rows, .. lines];
        });
    }

    public static async Task<IResult> Extend(HttpContext call, Api cluster, string id)
    {
        var more = ParseInteger((await Routes.ReadForm(call))["--trials"], "--trials");
        var request = new ExtendRequest { Id = id, MoreTrials = more };
        return await Routes.Act(id, cluster.Sweeps.ExtendAsync(request, cluster.CheckDeadline).ResponseAsync);
    }

    /// <summary>Returns the data of all trials, for the table and the charts.</summary>
    public static async Task<IResult> Trials(HttpContext call, Api cluster, string id)
    {
        var sweep = await cluster.GetSweepAsync(id);
        var (trials, revision) = await cluster.GetChangedTrials(sweep, after: 0);
        return CompressedJson.Send(
            call,
            new TrialColumns(sweep, trials.SelectMany(trial => trial.Metrics.Keys), Routes.Now).Columns(
                trials,
                revision
            )
        );
    }

    public static async Task<IResult> Csv(Api cluster, string id)
    {
        var sweep = await cluster.GetSweepAsync(id);
        var (trials, _) = await cluster.GetChangedTrials(sweep, after: 0);
        var csv = TrialsCsv.Write([.. trials.OrderBy(DisplayText.Index)]);
        return Results.File(Encoding.UTF8.GetBytes(csv), "text/csv; charset=utf-8", $"{id}-trials.csv");
    }

    /// <summary>Returns the best trials. If settings have several seeds, returns the best trial of each, so that one setting can't fill all cards.</summary>
    public static async Task<IReadOnlyList<Trial>> ChooseCards(Api cluster, Sweep sweep)
    {
        if (sweep.Status.Means.Count == 0)
        {
            return await cluster.GetBestTrials(sweep.Id, Cards);
        }

        var means = new SeedMeans(sweep.Status);
        var count = sweep.Status.Means.Take(Cards).Sum(mean => mean.Trials.Count);
        var best = await cluster.GetBestTrials(sweep.Id, count);
        return [.. best.DistinctBy(trial => means.Find(trial.Id)?.Trials[0] ?? DisplayText.Index(trial)).Take(Cards)];
    }

    private static int ParseInteger(string? text, string field) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number > 0
            ? number
            : throw new RpcException(
                new Status(StatusCode.InvalidArgument, $"{field}: expected a whole number above 0, found '{text}'")
            );
}
