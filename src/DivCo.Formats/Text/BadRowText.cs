namespace DivCo.Formats;

/// <summary>The message about metrics that aren't finite.</summary>
public static class BadRowText
{
    /// <summary>Returns a clause such as "psnr isn't finite, first for take-3.wav".</summary>
    /// <param name="badRows">The name of the first bad row, by metric.</param>
    public static string Describe(IReadOnlyDictionary<string, string> badRows) =>
        string.Join(
            "; ",
            from metric in badRows.OrderBy(one => one.Key, StringComparer.Ordinal)
            group Violation.Shorten(metric.Key) by metric.Value into row
            let verb = CountText.Verb(row.Count(), "isn't", "aren't")
            select $"{CountText.List([.. row])} {verb} finite, first for {row.Key}"
        );
}
