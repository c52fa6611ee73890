using System.Diagnostics.Metrics;

namespace DivCo.Cluster;

/// <summary>
/// The present values of all <see cref="LiveGauge"/>s in a process. Grains set them, and the exporters' threads read them.
/// A series ends with its source, so the number of series doesn't grow with the trials that have run.
/// </summary>
internal sealed class LiveGauges(string meterName, TimeProvider time) : IDisposable
{
    /// <summary>Most series of one gauge, including those that have ended since the last <see cref="Renew"/>.</summary>
    public const int MaxSeries = 10_000;

    /// <summary>Number of ended sources that keep their last values for a while, so that a scrape still gets them.</summary>
    public const int MaxEnded = 10;

    private const int MaxUnusedSeries = 1000;

    private static readonly TimeSpan _afterEnd = TimeSpan.FromMinutes(5);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Source> _active = [];
    private readonly OrderedDictionary<string, Source> _ended = [];

    /// <summary>Hashes of the series that the present meter has reported.</summary>
    private readonly HashSet<int> _reported = [];

    private Meter? _meter;

    /// <summary>Replaces all values of a source.</summary>
    /// <param name="values">Runs at the next export, on another thread. It must only read immutable objects.</param>
    public void Set(string source, IEnumerable<LiveValue> values)
    {
        lock (_gate)
        {
            _ended.Remove(source);
            _active[source] = new(values, time.GetTimestamp());
        }
    }

    /// <summary>Sets the last values of a source. They stay for a few minutes, or until <see cref="MaxEnded"/> later sources have ended.</summary>
    /// <inheritdoc cref="Set"/>
    public void End(string source, IEnumerable<LiveValue> values)
    {
        lock (_gate)
        {
            _active.Remove(source);
            _ended.Remove(source);
            _ended.Add(source, new(values, time.GetTimestamp()));
            if (_ended.Count > MaxEnded)
            {
                _ended.RemoveAt(0);
            }
        }
    }

    /// <summary>Removes the values of a source at once, unless it has ended.</summary>
    public void Remove(string source)
    {
        lock (_gate)
        {
            _active.Remove(source);
        }
    }

    /// <summary>
    /// Creates the meter, or replaces it if many of its series have ended. Call it every few seconds, from one thread.
    /// OpenTelemetry keeps the slot of an ended series as long as its meter, and drops all tags of new series when the slots are used up.
    /// </summary>
    public void Renew()
    {
        var present = ListSources().Sum(source => source.Values.Sum(gauge => gauge.Count()));
        lock (_gate)
        {
            if (_meter is not null && _reported.Count <= present + MaxUnusedSeries)
            {
                return;
            }

            _reported.Clear();
        }

        _meter?.Dispose();
        _meter = new Meter(meterName);
        foreach (var gauge in LiveGauge.All)
        {
            _meter.CreateObservableGauge(gauge.Name, () => Observe(gauge), gauge.Unit, gauge.Description);
        }
    }

    public void Dispose() => _meter?.Dispose();

    private static int HashSeries(LiveGauge gauge, Measurement<double> measurement)
    {
        var hash = new HashCode();
        hash.Add(gauge.Name);
        foreach (var tag in measurement.Tags)
        {
            hash.Add(tag.Value);
        }

        return hash.ToHashCode();
    }

    private List<Measurement<double>> Observe(LiveGauge gauge)
    {
        var measurements = ListSources().SelectMany(source => source.Values[gauge]).ToList();
        lock (_gate)
        {
            _reported.UnionWith(measurements.Select(measurement => HashSeries(gauge, measurement)));
        }

        return measurements;
    }

    private List<Source> ListSources()
    {
        lock (_gate)
        {
            return [.. _active.Values, .. _ended.Values.Where(source => time.GetElapsedTime(source.SetAt) < _afterEnd)];
        }
    }

    private sealed class Source(IEnumerable<LiveValue> values, long setAt)
    {
        public long SetAt => setAt;

        public ILookup<LiveGauge, Measurement<double>> Values =>
            field ??= values.ToLookup(value => value.Gauge, value => value.Measurement);
    }
}
