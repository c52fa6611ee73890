using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>Skipped updates in words, for the terminal and the page. Names of rows come from users, so their hidden characters are revealed.</summary>
public static class SkipText
{
    private const int MostNamedRows = 8;

    /// <summary>Returns the explanation of a skip, with all lines but the first indented. Without one, returns a sentence with the step and its rows.</summary>
    /// <param name="shown">A text that the user sees anyway, such as the trial's reason. An explanation that it has isn't repeated.</param>
    public static string Describe(TrialSkip skip, string shown = "")
    {
        var lines = skip.Explanation.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        var isNew = lines.Length > 0 && !shown.Contains(lines[0], StringComparison.Ordinal);
        return isNew ? string.Join("\n  ", lines) : Summarize(skip);
    }

    /// <summary>Returns how many updates a trial has skipped. A skip is listed before the next report counts it.</summary>
    public static long Count(Trial trial)
    {
        var reported = (long)trial.Metrics.GetValueOrDefault(MetricNames.SkippedUpdates);
        return Math.Max(reported, trial.Skips.Count);
    }

    private static string Summarize(TrialSkip skip)
    {
        var rows = skip switch
        {
            { BadExamples.Count: > 0 } => $", because of {CountText.List(skip.BadExamples, MostNamedRows)}",
            { Examples.Count: > 0 } => $". Its examples are {CountText.List(skip.Examples, MostNamedRows)}",
            _ => "",
        };
        return $"Step {skip.Step} skipped the optimizer step of {skip.Update}{rows}.".Replace('\n', ' ');
    }
}
