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
    /// <summary>Values per row group: enough to compress well, and 16 MB in memory, however many curves there are.</summary>
    private const int ValuesOfGroup = 1_000_000;

    private const int MaxRowsOfGroup = 50_000;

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
            var group = new RowGroup(names, Math.Clamp(ValuesOfGroup / fields.Length, 1, MaxRowsOfGroup));
            foreach (var trial in sweep.Status.Trials.Select(trial => TrialId.Parse(trial.Id).Index))
            {
                await foreach (var line in ReadMetrics(folder, trial))
                {
                    if (group.IsFull)
                    {
                        await group.MoveTo(writer, fields);
                    }

                    group.Add(trial, line);
                }
            }

            await group.MoveTo(writer, fields);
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

    /// <summary>The columns of the rows that wait to be written. A parsed line takes several times their memory.</summary>
    private sealed class RowGroup(string[] names, int capacity)
    {
        private readonly int[] _trials = new int[capacity];
        private readonly int[] _steps = new int[capacity];
        private readonly DateTime?[] _times = new DateTime?[capacity];
        private readonly double?[][] _metrics = Array.ConvertAll(names, _ => new double?[capacity]);
        private int _count;

        public bool IsFull => _count == capacity;

        public void Add(int trial, MetricsLine line)
        {
            _trials[_count] = trial;
            _steps[_count] = line.Step;
            _times[_count] = line.At?.UtcDateTime;
            foreach (var (name, column) in names.Zip(_metrics))
            {
                column[_count] = line.Metrics.TryGetValue(name, out var value) && double.IsFinite(value) ? value : null;
            }

            _count++;
        }

        public async Task MoveTo(ParquetWriter writer, DataField[] fields)
        {
            using var group = writer.CreateRowGroup();
            await group.WriteAsync<int>(fields[0], _trials.AsMemory(0, _count));
            await group.WriteAsync<int>(fields[1], _steps.AsMemory(0, _count));
            await group.WriteAsync<DateTime>(fields[2], _times.AsMemory(0, _count));
            foreach (var (field, column) in fields.Skip(3).Zip(_metrics))
            {
                await group.WriteAsync<double>(field, column.AsMemory(0, _count));
            }

            _count = 0;
        }
    }
}
