using DivCo.Protocol.V1;

namespace DivCo.Protocol;

/// <summary>Skipped updates in words, for the terminal and the page. Names of rows come from users, so their hidden characters are revealed.</summary>
public static class SkipText
{
    private const int MostNamedRows = 8;

    /// <summary>Describes a skip in one line, such as "skipped the update g in step 118, because of take-137.wav".</summary>
    public static string Summarize(TrialSkip skip)
    {
        var rows = skip switch
        {
            { BadRows.Count: > 0 } => $", because of {CountText.List(skip.BadRows, MostNamedRows)}",
            { Rows.Count: > 0 } => $", whose rows are {CountText.List(skip.Rows, MostNamedRows)}",
            _ => "",
        };
        return HiddenCharacters.Reveal(
            $"skipped the update {skip.Update} in step {skip.Step}{rows}".Replace('\n', ' ')
        );
    }

    /// <summary>Returns the line of <see cref="Summarize"/>, and below it the explanation, if there is one.</summary>
    public static string Describe(TrialSkip skip)
    {
        var explanation = HiddenCharacters.Reveal(skip.Explanation).Split('\n', StringSplitOptions.RemoveEmptyEntries);
        return string.Join("\n  ", [Summarize(skip), .. explanation]);
    }

    /// <summary>Returns how many updates a trial has skipped. A skip is listed before the next report counts it.</summary>
    public static long Count(Trial trial)
    {
        var reported = (long)trial.Metrics.GetValueOrDefault(MetricNames.SkippedUpdates);
        return Math.Max(reported, trial.Skips.Count);
    }
}
