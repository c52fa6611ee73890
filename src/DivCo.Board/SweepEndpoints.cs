using System.Text;
using DivCo.Board.Pages;

namespace DivCo.Board;

/// <summary>Handles the requests of a sweep's page: the page itself, and its data.</summary>
internal static class SweepEndpoints
{
    /// <param name="after">The revision of the trials that an open page already has.</param>
    public static Task<IResult> Page(
        HttpContext call,
        Api cluster,
        string id,
        [AsParameters] CurveChoice choice,
        ulong after = 0
    )
    {
        var feed = new SweepFeed(cluster, id, after, choice);
        return Live.Serve<SweepPage>(call, feed.ReadPage, feed.ListData);
    }

    /// <summary>Returns the data of all trials, for the table and the charts.</summary>
    public static async Task<IResult> Trials(HttpContext call, Api cluster, string id)
    {
        var sweep = await cluster.GetSweepAsync(id);
        var (trials, revision) = await cluster.GetChangedTrials(sweep, after: 0);
        return ChartJson.Send(call, TrialColumns.Create(sweep, trials, revision));
    }

    /// <summary>Returns the trials as a CSV file. A page posts the numbers of those that match its filter, because an address is too short for them.</summary>
    public static async Task<IResult> Csv(HttpContext call, Api cluster, string id)
    {
        var sweep = await cluster.GetSweepAsync(id);
        var (trials, _) = await cluster.GetChangedTrials(sweep, after: 0);
        if (HttpMethods.IsPost(call.Request.Method))
        {
            var chosen = (await Routes.ReadForm(call))["trials"].ToString().Split(' ').ToHashSet();
            trials = [.. trials.Where(trial => chosen.Contains($"{DisplayText.Index(trial)}"))];
        }

        var csv = TrialsCsv.Write([.. trials.OrderBy(DisplayText.Index)]);
        return Results.File(Encoding.UTF8.GetBytes(csv), "text/csv; charset=utf-8", $"{id}-trials.csv");
    }
}
