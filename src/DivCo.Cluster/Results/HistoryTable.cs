using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Parquet;
using Parquet.Schema;

namespace DivCo.Cluster.Results;

/// <summary>Writer of history.parquet: everything the trials reported during training, one row per trial and step.</summary>
internal static class HistoryTable
{
    /// <summary>Rows per row group: enough to compress well, few enough to fit in memory.</summary>
    private const int RowsOfGroup = 50_000;

    private const string Prefix = "metrics.";

    /// <summary>Reads the trials' metrics in a sweep's folder, and writes the table into the same folder.</summary>
    /// <param name="reported">Names of the metrics in the reports. The trials of <paramref name="sweep"/> lack the diagnostic ones.</param>
    public static async Task Write(SweepFolder folder, Sweep sweep, IEnumerable<string> reported)
    {
        var names = KnownMetrics.Sort(sweep.Status.Trials.SelectMany(trial => trial.Metrics.Keys).Concat(reported));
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
            .. names.Select(name => new DataField<double?>(NameColumn(name))),
        ];
        await AtomicFile.WriteAsync(folder.History, async file =>
        {
            await using var writer = await ParquetWriter.CreateAsync(new ParquetSchema(fields), file);
            var rows = sweep
                .Status.Trials.Select(trial => TrialId.Parse(trial.Id).Index)
                .ToAsyncEnumerable()
                .SelectMany(trial => ReadMetrics(folder, trial), (trial, line) => (trial, line));
            await foreach (var group in rows.Chunk(RowsOfGroup).DefaultIfEmpty([]))
            {
                await WriteGroup(writer, fields, names, group);
            }
        });
    }

    /// <summary>Returns the column of a metric. If the table has that name itself, the metric gets the prefix that it has in trials.csv.</summary>
    public static string NameColumn(string metric) =>
        metric.Replace(Prefix, "", StringComparison.Ordinal) is "trial" or "step" or "at" ? Prefix + metric : metric;

    private static IAsyncEnumerable<MetricsLine> ReadMetrics(SweepFolder folder, int trial)
    {
        var path = folder.Resolve(folder.GetTrial(trial).Metrics);
        return new MetricsReader(path, afterStep: 0).Read(CancellationToken.None);
    }

    private static async Task WriteGroup(
        ParquetWriter writer,
        DataField[] fields,
        string[] names,
        (int Trial, MetricsLine Line)[] rows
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
