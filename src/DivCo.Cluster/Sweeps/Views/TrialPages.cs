using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure functions that choose the trials on a page, their order, and where the next page begins.</summary>
internal static class TrialPages
{
    public const int MaxSize = 1000;
    public const string ByIndex = "index",
        ByValue = "value";

    public static IEnumerable<Violation> Check(ListTrialsRequest request)
    {
        if (request.PageSize is < 0 or > MaxSize)
        {
            yield return new(
                "page_size",
                $"{request.PageSize} is out of range; must be 1 to {MaxSize}, or 0 for the default of {MaxSize}"
            );
        }

        if (request.OrderBy is not ("" or ByIndex or ByValue))
        {
            yield return new("order_by", $"'{request.OrderBy}' is unknown; must be {ByIndex} or {ByValue}");
        }

        if (request.PageToken != "" && Standing.Parse(request.PageToken) is null)
        {
            yield return new(
                "page_token",
                "is not a valid page token; send next_page_token of the previous page, or nothing for the first page"
            );
        }
    }

    /// <summary>Returns the trials of one page, and the token of the next page. The token is empty on the last page.</summary>
    /// <param name="trials">All trials, ordered by index.</param>
    /// <param name="hasChanged">Returns true if the trial with this index may have changed after this revision.</param>
    public static (IReadOnlyList<TrialRecord> Page, string Next) GetPage(
        ListTrialsRequest request,
        IEnumerable<TrialRecord> trials,
        TrialRanking ranking,
        Func<int, ulong, bool> hasChanged
    )
    {
        var isByValue = request.OrderBy == ByValue;
        var places = trials
            .Where(trial =>
                (request.States.Count == 0 || request.States.Contains(trial.State))
                && (request.ChangedAfter == 0 || hasChanged(trial.Index, request.ChangedAfter))
            )
            .Select(trial =>
                (Place: isByValue ? ranking.StandingOf(trial) : new Standing(0, 0, 0, trial.Index), Trial: trial)
            );
        if (isByValue)
        {
            places = places.OrderBy(entry => entry.Place);
        }

        if (Standing.Parse(request.PageToken) is { } after)
        {
            places = places.Where(entry => entry.Place.CompareTo(after) > 0);
        }

        var size = request.PageSize == 0 ? MaxSize : request.PageSize;
        var page = places.Take(size + 1).ToList();
        return (
            [.. page.Take(size).Select(entry => entry.Trial)],
            page.Count > size ? page[size - 1].Place.ToString() : ""
        );
    }
}
