using DivCo.Api.V1;
using DivCo.Engine.Training;

namespace DivCo.Cluster.Trials;

/// <summary>Pure functions for the list of a trial's skipped updates. It has the first ones, by step, and each update of a step only once.</summary>
internal static class SkipList
{
    /// <summary>The most skips in a list, besides those with an explanation.</summary>
    public const int MaxCount = 200;

    /// <summary>The most bytes that the messages in a list have together.</summary>
    public const int MaxBytes = 1 << 20;

    public static TrialSkip ToMessage(SkipReport report) =>
        new()
        {
            Step = report.Step,
            Update = report.Update,
            Examples = { report.Rows },
            BadExamples = { report.BadRows },
            Explanation = report.Explanation ?? "",
        };

    /// <summary>Adds reported skips. One that is already known only changes if it gains an explanation.</summary>
    public static IReadOnlyList<TrialSkip> Merge(IEnumerable<TrialSkip> known, IEnumerable<TrialSkip> reported)
    {
        var distinct = known
            .Concat(reported)
            .GroupBy(skip => (skip.Step, skip.Update), (_, same) => same.FirstOrDefault(IsExplained) ?? same.First())
            .OrderBy(skip => skip.Step);
        List<TrialSkip> kept = [];
        var bytes = 0L;
        foreach (var skip in distinct)
        {
            if ((kept.Count < MaxCount || IsExplained(skip)) && bytes + skip.CalculateSize() <= MaxBytes)
            {
                kept.Add(skip);
                bytes += skip.CalculateSize();
            }
        }

        return kept;
    }

    /// <summary>Removes the skips of steps that a state hasn't begun. The trial reports them again, unless they no longer happen.</summary>
    /// <param name="updates">Number of updates in the state.</param>
    public static IReadOnlyList<TrialSkip> Truncate(IEnumerable<TrialSkip> skips, long updates, int updatesPerStep) =>
        [.. skips.Where(skip => (skip.Step - 1L) * updatesPerStep < updates)];

    private static bool IsExplained(TrialSkip skip) => skip.Explanation != "";
}
