using System.Globalization;

namespace DivCo.EndToEnd.Tests.Soak;

/// <summary>The recorded failures as a Markdown table.</summary>
internal static class SoakTable
{
    private const string Header = """
        | failure | count | trainings | hash equal | next commit: median | worst | samples lost | used twice | load |
        | --- | --- | --- | --- | --- | --- | --- | --- | --- |

        """;

    private const string Legend = """

        At the end of each run, the SHA-256 of weights and state is compared with the undisturbed run's. Next commit: seconds from the failure to the first
        line of metrics.jsonl from a later quorum epoch, including the rest of the step and its report. Samples lost and used twice: samples of the steps that
        are missing or repeated in metrics.jsonl at the end. The equal hash proves that each sample was used once and in its place.

        """;

    public static string Format(IReadOnlyList<SoakEvent> events) =>
        Header + string.Concat(events.GroupBy(one => one.Kind).SelectMany(Rows)) + Legend;

    private static IEnumerable<string> Rows(IGrouping<string, SoakEvent> kind)
    {
        yield return Row(kind.Key, [.. kind]);
        if (kind.Any(one => one.HeldTrial) && kind.Any(one => !one.HeldTrial))
        {
            yield return Row("- of a process that held the trial's grain", [.. kind.Where(one => one.HeldTrial)]);
            yield return Row("- of another", [.. kind.Where(one => !one.HeldTrial)]);
        }
    }

    private static string Row(string name, List<SoakEvent> events)
    {
        var seconds = events.Select(one => one.Seconds).Order().ToList();
        var runs = events.GroupBy(one => one.Story).Select(run => run.First()).ToList();
        var median = (seconds[(seconds.Count - 1) / 2] + seconds[seconds.Count / 2]) / 2;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"| {name} | {events.Count} | {runs.Count} | {(events.All(one => one.HashEqual) ? "yes" : "NO")} | {median:0.0} s | {seconds[^1]:0.0} s "
                + $"| {runs.Sum(run => run.SamplesLost)} | {runs.Sum(run => run.SamplesTwice)} | {events.Min(one => one.Load):0}-{events.Max(one => one.Load):0} |\n"
        );
    }
}
