using System.Globalization;
using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;
using Parquet;
using Parquet.Schema;

namespace DivCo.Cluster.Results;

/// <summary>Writer of trials.csv: one line per trial, with its parameters and latest metrics.</summary>
internal static class TrialsCsv
{
    public static string Write(Sweep sweep)
    {
        var trials = sweep.Status.Trials;
        string[] parameters =
        [
            .. trials.SelectMany(trial => trial.Parameters.Keys).Distinct().Order(StringComparer.Ordinal),
        ];
        var metrics = FindMetricNames(trials);
        var csv = new StringBuilder();
        Line([
            "trial",
            "state",
            "value",
            "step",
            "steps",
            .. parameters.Select(name => $"params.{name}"),
            .. metrics.Select(name => $"metrics.{name}"),
            "started_at",
            "ended_at",
            "collapsed_at",
            "checkpoint",
            "weights_sha256",
            "reason",
            "rank",
        ]);
        foreach (var trial in trials)
        {
            Line([
                TrialId.Parse(trial.Id).Index,
                trial.State.ToString().ToLowerInvariant(),
                trial.HasValue ? trial.Value : null,
                trial.Step,
                trial.Steps,
                .. parameters.Select(name =>
                    trial.Parameters.TryGetValue(name, out var value) ? TrialExport.ToObject(value) : null
                ),
                .. metrics.Select(name => trial.Metrics.TryGetValue(name, out var value) ? (object?)value : null),
                trial.StartedAt,
                trial.EndedAt,
                trial.Collapse?.Step,
                trial.Checkpoint?.Path,
                trial.Checkpoint?.WeightsSha256,
                trial.Reason,
                trial.HasRank ? trial.Rank : null,
            ]);
        }

        return csv.ToString();

        void Line(IEnumerable<object?> cells) => csv.AppendJoin(',', cells.Select(Cell)).Append('\n');
    }

    /// <summary>
    /// Returns the names of all metrics that at least one trial has. The metrics in <see cref="MetricNames.All"/> come first, in that order.
    /// </summary>
    public static string[] FindMetricNames(IEnumerable<Trial> trials)
    {
        var there = trials.SelectMany(trial => trial.Metrics.Keys).ToHashSet();
        return
        [
            .. MetricNames.All.Where(there.Contains),
            .. there.Except(MetricNames.All).Order(StringComparer.Ordinal),
        ];
    }

    private static string Cell(object? value)
    {
        var text = value switch
        {
            null => "",
            double number when !double.IsFinite(number) => "",
            Timestamp at => at.ToDateTimeOffset().ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture),
            bool truth => truth ? "true" : "false",
            IFormattable number => number.ToString(null, CultureInfo.InvariantCulture),
            _ => value.ToString()!,
        };
        return text.AsSpan().IndexOfAny(",\"\r\n") < 0
            ? text
            : $"\"{text.Replace("\"", "\"\"", StringComparison.Ordinal)}\"";
    }
}

/// <summary>Writer of history.parquet: everything the trials reported during training, one row per trial and step.</summary>
internal static class HistoryTable
{
    /// <summary>Rows per row group: enough to compress well, few enough to fit in memory.</summary>
    private const int RowsOfGroup = 50_000;

    /// <param name="metricsOf">Returns the path of a trial's metrics file, given the trial's index.</param>
    public static async Task Write(string path, Sweep sweep, Func<int, string> metricsOf)
    {
        var names = TrialsCsv.FindMetricNames(sweep.Status.Trials);
        DataField[] fields =
        [
            new DataField<int>("trial"),
            new DataField<int>("step"),
            new DateTimeDataField(
                "at",
                DateTimeFormat.DateAndTime,
                isAdjustedToUTC: true,
                unit: null,
                isNullable: true
            ),
            .. names.Select(name => new DataField<double?>(name)),
        ];
        await using (var file = File.Create(path + ".next"))
        {
            await using var writer = await ParquetWriter.CreateAsync(new ParquetSchema(fields), file);
            var rows = new List<(int Trial, MetricsLine Line)>();
            foreach (var trial in sweep.Status.Trials.Select(trial => TrialId.Parse(trial.Id).Index))
            {
                await foreach (
                    var line in new MetricsReader(metricsOf(trial), afterStep: 0).Read(CancellationToken.None)
                )
                {
                    rows.Add((trial, line));
                    if (rows.Count == RowsOfGroup)
                    {
                        await WriteGroup(writer, fields, names, rows);
                        rows.Clear();
                    }
                }
            }

            await WriteGroup(writer, fields, names, rows);
        }

        File.Move(path + ".next", path, overwrite: true);
    }

    private static async Task WriteGroup(
        ParquetWriter writer,
        DataField[] fields,
        string[] names,
        List<(int Trial, MetricsLine Line)> rows
    )
    {
        using var group = writer.CreateRowGroup();
        await group.WriteAsync<int>(fields[0], rows.Select(row => row.Trial).ToArray());
        await group.WriteAsync<int>(fields[1], rows.Select(row => row.Line.Step).ToArray());
        await group.WriteAsync<DateTime>(fields[2], rows.Select(row => row.Line.At?.UtcDateTime).ToArray());
        for (var i = 0; i < names.Length; i++)
        {
            await group.WriteAsync<double>(
                fields[3 + i],
                rows.Select(row =>
                        row.Line.Metrics.TryGetValue(names[i], out var value) && double.IsFinite(value)
                            ? value
                            : (double?)null
                    )
                    .ToArray()
            );
        }
    }
}
