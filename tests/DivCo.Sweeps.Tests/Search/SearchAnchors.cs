using System.Text.Json;

namespace DivCo.Sweeps.Tests.Search;

/// <summary>Results of other search methods on the same problems, from search-anchors.json. DivCo's methods must be at least as good.</summary>
internal static class SearchAnchors
{
    private static readonly JsonElement _anchors = JsonElement.Parse(
        File.ReadAllText(Path.Combine(AppContext.BaseDirectory, "Search", "search-anchors.json"))
    );

    /// <summary>
    /// Returns the regret (the distance to the minimum) that DivCo's methods must reach after
    /// this many trials. Three quarters of the searches with TPE from Optuna 5 reached it.
    /// </summary>
    public static double Bar(string problem, int trials) =>
        _anchors
            .GetProperty("search")
            .EnumerateArray()
            .First(row =>
                row.GetProperty("method").GetString() == "tpe"
                && row.GetProperty("at_once").GetInt32() == 1
                && row.GetProperty("problem").GetString() == problem
            )
            .GetProperty("regret")
            .GetProperty($"{trials}")[2]
            .GetDouble();

    /// <summary>Returns the median regret of another search method after this many trials. Null if it wasn't measured.</summary>
    public static double? Median(string method, string problem, int trials)
    {
        var row = _anchors
            .GetProperty("search")
            .EnumerateArray()
            .FirstOrDefault(row =>
                row.GetProperty("method").GetString() == method
                && row.GetProperty("at_once").GetInt32() == 1
                && row.GetProperty("problem").GetString() == problem
            );
        return
            row.ValueKind == JsonValueKind.Object
            && row.GetProperty("regret").TryGetProperty($"{trials}", out var regret)
            ? regret[1].GetDouble()
            : null;
    }

    /// <summary>
    /// Returns how much the prototype of asha trained, as a share of training all trials
    /// to the end. Three quarters of the prototype's runs needed no more than this.
    /// </summary>
    public static double Budget(string curves) =>
        _anchors
            .GetProperty("early_stopping")
            .GetProperty("results")
            .EnumerateArray()
            .First(row =>
                row.GetProperty("rule").GetString() == "prototype_asha_min3_guard"
                && row.GetProperty("curves").GetString() == curves
            )
            .GetProperty("budget")[2]
            .GetDouble();
}
