using DivCo.Protocol;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;

namespace DivCo.Training.Evaluation;

/// <summary>
/// The metrics of a Python step's method <c>measure</c>: the means of its results, or what <c>reduce_measures</c> makes of them. Both get the rows
/// in the order of the data, whichever worker has measured them.
/// </summary>
internal sealed class MeasureJudge(DataRows rows, bool isHeldOut)
{
    public string RowName => isHeldOut ? "validation row" : "training row";

    /// <summary>Measures more rows of a fixed random order, until there are <paramref name="most"/> or all.</summary>
    /// <param name="measured">The results so far, by row. It gets the new ones.</param>
    /// <exception cref="TrainingConfigException">The results are too large.</exception>
    public void Fill(Sampler sampler, ulong seed, Dictionary<int, Measures> measured, int most)
    {
        var others = rows.Choose(most).Except(measured.Keys).Take(most - measured.Count).ToList();
        var request = new SampleRequest(seed, SampleRequest.MeasuredAlone)
        {
            Names = [],
            Measured = most,
            Skipped = measured.Count,
        };
        var draws = others.Select(row => new Draw(rows.Get(row), row, Number: 0));
        var bytes = CountBytes(measured);
        foreach (var (sample, row) in sampler.Sample(draws, request).Zip(others))
        {
            measured[row] = sample.Measures;
            bytes += sample.Measures.Packed.Length;
            Measures.CheckBytes(bytes, measured.Count);
        }
    }

    /// <summary>Returns the metrics of the rows that a limit allows. If it allows all, those of the usual rows remain, to compare checkpoints.</summary>
    /// <inheritdoc cref="Fill"/>
    public MetricSet Measure(Sampler sampler, ulong seed, Dictionary<int, Measures> measured, RowLimit limit)
    {
        Fill(sampler, seed, measured, limit.Most);
        var usual = Reduce(sampler, measured);
        if (!AllowsAll(sampler.Probe, measured, limit))
        {
            return usual;
        }

        Fill(sampler, seed, measured, rows.Count);
        var all = Reduce(sampler, measured);
        var subset = usual.Metrics.ToDictionary(one => MetricNames.SubsetPrefix + one.Key, one => one.Value);
        return all with { Metrics = all.Metrics.Concat(subset).ToDictionary() };
    }

    /// <summary>Returns the metrics of measured rows, the standard errors of those that are means, and the number of rows.</summary>
    /// <exception cref="TrainingConfigException">The results are too large, or a metric has a name that isn't allowed.</exception>
    public MetricSet Reduce(Sampler sampler, Dictionary<int, Measures> measured)
    {
        Measures.CheckBytes(CountBytes(measured), measured.Count);
        int[] order = [.. measured.Keys.Order()];
        var reduced = sampler.Probe.Measure!.Reduces
            ? sampler.Reduce(Array.ConvertAll(order, row => measured[row]))
            : [];
        List<RowValue> values =
        [
            .. order.SelectMany(row => measured[row].Numbers, (row, one) => new RowValue(row, one.Key, one.Value)),
            .. reduced
                .Where(metric => metric.Value.Length > 1)
                .SelectMany(metric => order.Zip(metric.Value, (row, value) => new RowValue(row, metric.Key, value))),
        ];
        var means = Average("measure", CountText.Format(order.Length, RowName), values);
        var metrics = means.Metrics.ToDictionary();
        foreach (var (name, single) in reduced.Where(metric => metric.Value.Length == 1))
        {
            metrics[name] = single[0];
        }

        SampleProbe.CheckNames(samples: [], metrics.Keys);
        foreach (var metric in values.GroupBy(one => one.Metric, one => one.Value).Where(all => all.Count() > 1))
        {
            metrics[MetricNames.NameError(metric.Key)] = Estimate.Average([.. metric]).Error;
        }

        metrics[MetricNames.MeasuredRows] = order.Length;
        return means with { Metrics = metrics };
    }

    /// <summary>Returns the mean of each metric, over the rows that have it.</summary>
    public MetricSet Average(string net, string against, List<RowValue> values)
    {
        var means = values
            .GroupBy(one => one.Metric)
            .ToDictionary(metric => metric.Key, metric => metric.Average(one => one.Value));
        var badRows = values
            .Where(one => !double.IsFinite(one.Value))
            .GroupBy(one => one.Metric)
            .ToDictionary(metric => metric.Key, metric => rows.Describe(metric.Min(one => one.Row), isHeldOut));
        return new(net, against, means) { BadRows = badRows };
    }

    /// <summary>Describes the rows that checkpoints will use, such as "256 of 1000 validation rows".</summary>
    /// <param name="measured">Any number of rows, from which to estimate the size of the results.</param>
    /// <param name="last">The limit of the last checkpoint.</param>
    /// <exception cref="TrainingConfigException">The results would be too large.</exception>
    public string Forecast(SampleProbe probe, Dictionary<int, Measures> measured, RowLimit last)
    {
        var count = Math.Min(last.Most, rows.Count);
        Measures.CheckBytes(count * AverageBytes(measured), count);
        var all = CountText.Format(rows.Count, RowName);
        if (count == rows.Count)
        {
            return $"all {all}";
        }

        var atEnd = AllowsAll(probe, measured, last) ? ", and all at the last checkpoint" : "";
        return $"{count} of {all}{atEnd} (to change that, set validation_rows)";
    }

    private static long CountBytes(Dictionary<int, Measures> measured) =>
        measured.Values.Sum(row => row.Packed.LongLength);

    private static double AverageBytes(Dictionary<int, Measures> measured) =>
        (double)CountBytes(measured) / Math.Max(1, measured.Count);

    private bool AllowsAll(SampleProbe probe, Dictionary<int, Measures> measured, RowLimit limit)
    {
        double sampling = probe.Passes ?? CheckpointSteps.AssumedPasses;
        return limit.AllowsAll(rows.Count, sampling + probe.Measure!.Passes, AverageBytes(measured));
    }
}

internal readonly record struct RowValue(int Row, string Metric, double Value);
