using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Board;

/// <summary>The table of trials.csv and of the page's downloads: one line per trial, with its parameters and latest metrics.</summary>
/// <remarks>If a trial's best step isn't its last one, further columns have the metrics that <c>divco get</c> and the dashboard show.</remarks>
public static class TrialsCsv
{
    public static string Write(IReadOnlyList<Trial> trials) => string.Concat(WriteLines(trials));

    public static IEnumerable<string> WriteLines(IReadOnlyList<Trial> trials)
    {
        var paths = trials.SelectMany(trial => trial.Parameters.Keys).Distinct().Order(StringComparer.Ordinal).ToList();
        var metrics = KnownMetrics.Sort(
            trials.SelectMany(trial => trial.Metrics.Keys.Concat(trial.ResultMetrics.Keys))
        );
        var hasEarlierBest = trials.Any(trial => trial.HasBestStep && trial.BestStep < trial.Step);
        Column[] columns =
        [
            new("sweep", trial => TrialId.Parse(trial.Id).Sweep),
            new("trial", trial => TrialId.Parse(trial.Id).Index),
            new("state", trial => trial.State.Describe()),
            new("value", trial => trial.HasValue ? trial.Value : null),
            new("step", trial => trial.Step),
            new("steps", trial => trial.Steps),
            .. paths.Select(path => new Column($"params.{ArgumentValue.ShortenPath(path, paths)}", trial =>
                trial.Parameters.GetValueOrDefault(path)
            )),
            .. metrics.Select(name => new Column($"metrics.{name}", trial =>
                trial.Metrics.GetValueOrDefault(name, double.NaN)
            )),
            new("started_at", trial => trial.StartedAt),
            new("ended_at", trial => trial.EndedAt),
            new("collapsed_at", trial => trial.Collapse?.Step),
            new("checkpoint", trial => trial.Checkpoint?.Path),
            new("weights_sha256", trial => trial.Checkpoint?.WeightsSha256),
            new("reason", trial => trial.Reason),
            new("rank", trial => trial.HasRank ? trial.Rank : null),
            new("changed_at", trial => string.Join(' ', trial.Changes.Select(change => change.Step))),
            new("inexact", trial => trial.Inexact ? "true" : "false"),
            new("best_step", trial => trial.HasBestStep ? trial.BestStep : null),
            .. from name in metrics
            where hasEarlierBest && name != MetricNames.SamplesPerS
            select new Column($"at_best_step.{name}", trial => trial.HasBestStep ? trial.ResultMetric(name) : null),
        ];
        return CsvText.WriteLines(
            columns.Select(column => column.Name),
            trials.Select(trial => columns.Select(column => ToCell(column.Read(trial))))
        );
    }

    private static object? ToCell(object? value) =>
        value switch
        {
            Value { KindCase: Value.KindOneofCase.None } => null,
            double number when !double.IsFinite(number) => null,
            Value setting => ArgumentValue.ToText(setting),
            Timestamp at => at.ToDateTimeOffset().ToString("yyyy-MM-ddTHH:mm:ss.fffZ"),
            _ => value,
        };

    private sealed record Column(string Name, Func<Trial, object?> Read);
}
