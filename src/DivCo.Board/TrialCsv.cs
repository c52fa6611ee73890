using System.Globalization;
using System.Text;
using DivCo.Board.Pages;
using DivCo.Protocol.V1;

namespace DivCo.Board;

/// <summary>Writes trials as CSV. Each trial has a line with its settings and metrics, in full precision.</summary>
internal static class TrialCsv
{
    /// <param name="settings">Values of the trial's settings by field path, such as <c>optimizer.lr</c>.</param>
    public static IReadOnlyList<KeyValuePair<string, string>> Row(
        Sweep sweep,
        Trial trial,
        IEnumerable<KeyValuePair<string, string>> settings
    )
    {
        var metrics = new SortedDictionary<string, double>(trial.Metrics, StringComparer.Ordinal);
        if (trial.HasValue)
        {
            metrics[sweep.Spec.Metric.Name] = trial.Value;
        }

        return
        [
            new("trial", trial.Id),
            new("state", DisplayText.State(trial.State)),
            new("rank", trial.HasRank ? Text(trial.Rank) : ""),
            new("step", Text(trial.Step)),
            .. settings,
            .. metrics.Select(metric => KeyValuePair.Create(metric.Key, Text(metric.Value))),
            new("why", DisplayText.Why(trial)),
        ];
    }

    public static IEnumerable<KeyValuePair<string, string>> Searched(Sweep sweep, Trial trial) =>
        DisplayText
            .Searched(sweep)
            .Select(name => KeyValuePair.Create(name, DisplayText.Exact(trial.Parameters.GetValueOrDefault(name))));

    public static IResult Send(IEnumerable<IReadOnlyList<KeyValuePair<string, string>>> rows, string name) =>
        Results.File(Encoding.UTF8.GetBytes(Write([.. rows])), "text/csv; charset=utf-8", name);

    /// <summary>Writes rows that may have different columns. Missing values become empty cells.</summary>
    internal static string Write(IReadOnlyList<IReadOnlyList<KeyValuePair<string, string>>> rows)
    {
        const string Last = "why";
        var names = rows.SelectMany(row => row.Select(cell => cell.Key))
            .Distinct()
            .OrderBy(name => name == Last)
            .ToList();
        var csv = new StringBuilder().AppendJoin(',', names.Select(Cell)).Append('\n');
        foreach (var row in rows.Select(row => row.ToDictionary()))
        {
            csv.AppendJoin(',', names.Select(name => Cell(row.GetValueOrDefault(name, "")))).Append('\n');
        }

        return csv.ToString();
    }

    private static string Text(double number) => number.ToString("R", CultureInfo.InvariantCulture);

    private static string Cell(string text) =>
        text.AsSpan().ContainsAny("\",\r\n") ? $"\"{text.Replace("\"", "\"\"", StringComparison.Ordinal)}\"" : text;
}
