using Microsoft.Extensions.Time.Testing;
using OpenTelemetry;
using OpenTelemetry.Metrics;

namespace DivCo.Cluster.Tests;

/// <summary>Tests with OpenTelemetry's own aggregation, which decides what the exporters get.</summary>
public sealed class LiveGaugesTests : IDisposable
{
    private readonly FakeTimeProvider _time = new();
    private readonly LiveGauges _live;
    private readonly TrialExporter _exporter = new();
    private readonly MeterProvider _provider;

    public LiveGaugesTests()
    {
        var meter = $"test-{Guid.NewGuid():N}";
        _live = new LiveGauges(meter, _time);
        _provider = Sdk.CreateMeterProviderBuilder()
            .AddMeter(meter)
            .AddView(_ => new MetricStreamConfiguration { CardinalityLimit = LiveGauges.MaxSeries })
            .AddReader(new BaseExportingMetricReader(_exporter))
            .Build();
        _live.Renew();
    }

    public void Dispose()
    {
        _provider.Dispose();
        _exporter.Dispose();
        _live.Dispose();
    }

    [Fact]
    public void Trials_keep_their_names_after_more_series_than_a_meter_has_room_for()
    {
        const int AtOnce = 500;
        for (var first = 0; first < 3 * LiveGauges.MaxSeries; first += AtOnce)
        {
            var trials = Enumerable.Range(first, AtOnce).Select(index => $"t/{index}").ToList();
            trials.ForEach(trial => _live.Set(trial, Measure(trial)));
            _live.Renew();
            Assert.Equal(trials.Order(StringComparer.Ordinal), Export());
            trials.ForEach(_live.Remove);
        }

        Assert.Empty(Export());
    }

    [Fact]
    public void The_last_ended_trials_stay_for_a_while_even_if_their_grains_leave()
    {
        foreach (var trial in Enumerable.Range(10, 2 * LiveGauges.MaxEnded).Select(index => $"t/{index}"))
        {
            _live.Set(trial, Measure(trial));
            _live.End(trial, Measure(trial));
            _live.Remove(trial);
        }

        Assert.Equal(Enumerable.Range(20, LiveGauges.MaxEnded).Select(index => $"t/{index}"), Export());
        _live.Set("t/25", Measure("t/25"));
        _time.Advance(TimeSpan.FromMinutes(5));
        Assert.Equal(["t/25"], Export());
    }

    private static LiveValue[] Measure(string trial) =>
        [LiveGauge.Step.Measure(1, ClusterTelemetry.TagTrial(trial, "alice"))];

    private List<string> Export()
    {
        _exporter.Trials.Clear();
        _provider.ForceFlush();
        return [.. _exporter.Trials.Order(StringComparer.Ordinal)];
    }

    private sealed class TrialExporter : BaseExporter<Metric>
    {
        /// <summary>The trial of each exported series. Empty for a series that has lost its tags.</summary>
        public List<string> Trials { get; } = [];

        public override ExportResult Export(in Batch<Metric> batch)
        {
            foreach (var metric in batch)
            {
                foreach (ref readonly var point in metric.GetMetricPoints())
                {
                    Trials.Add(FindTrial(point.Tags));
                }
            }

            return ExportResult.Success;
        }

        private static string FindTrial(ReadOnlyTagCollection tags)
        {
            foreach (var (key, value) in tags)
            {
                if (key == "divco.trial.id")
                {
                    return $"{value}";
                }
            }

            return "";
        }
    }
}
