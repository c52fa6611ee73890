using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Text.Json;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// Metrics and trace spans of the messages between ranks. Recording allocates nothing, takes no lock that a training step waits for, and costs almost
/// nothing if nobody collects the metrics. Attributes never contain a trial, a step or a peer, because that would create too many time series.
/// </summary>
public static class ExchangeTelemetry
{
    /// <summary>Name of the meter and of the activity source.</summary>
    public const string Name = "DivCo.Collectives";

    internal static readonly ActivitySource Source = new(Name);

    private static readonly Meter _meter = new(Name);

    private static readonly InstrumentAdvice<double> _times = new()
    {
        HistogramBucketBoundaries =
        [
            0.0001,
            0.00025,
            0.0005,
            0.001,
            0.0025,
            0.005,
            0.01,
            0.025,
            0.05,
            0.1,
            0.25,
            0.5,
            1,
            2.5,
            5,
            10,
            30,
        ],
    };

    private static readonly Histogram<double> _durations = _meter.CreateHistogram(
        "divco.exchange.operation.duration",
        "s",
        "Time that a rank spent in a collective, including waits",
        null,
        _times
    );

    private static readonly Histogram<double> _waits = _meter.CreateHistogram(
        "divco.exchange.operation.wait",
        "s",
        "Time within a collective that a rank waited for messages of its peers",
        null,
        _times
    );

    private static readonly Counter<long> _bytes = _meter.CreateCounter<long>(
        "divco.exchange.io",
        "By",
        "Payload sent to and received from peers by the ranks of this process"
    );

    private static readonly Counter<long> _stateBytes = _meter.CreateCounter<long>(
        "divco.exchange.state.io",
        "By",
        "Training state sent to workers in other processes that join a trial"
    );

    private static readonly Counter<long> _lost = _meter.CreateCounter<long>(
        "divco.exchange.peers.lost",
        "{peer}",
        "Peers that ranks of this process declared lost"
    );

    private static readonly Counter<long> _refused = _meter.CreateCounter<long>(
        "divco.exchange.streams.refused",
        "{stream}",
        "Streams and requests refused because their quorum is outdated"
    );

    private static readonly UpDownCounter<long> _parked = _meter.CreateUpDownCounter<long>(
        "divco.exchange.streams.parked",
        "{stream}",
        "Streams waiting for their rank to join"
    );

    private static readonly KeyValuePair<string, object?>[] _collectives = Array.ConvertAll(
        Enum.GetNames<Collective>(),
        name => new KeyValuePair<string, object?>(
            "divco.exchange.operation",
            JsonNamingPolicy.SnakeCaseLower.ConvertName(name)
        )
    );

    private static readonly KeyValuePair<string, object?> _transmit = new("network.io.direction", "transmit");
    private static readonly KeyValuePair<string, object?> _receive = new("network.io.direction", "receive");

    /// <summary>Adds zero to each counter, so that its time series exists from the start. Otherwise, a rate would miss the first event.</summary>
    public static void InitializeCounters()
    {
        _lost.Add(0);
        _refused.Add(0);
        _parked.Add(0);
        _stateBytes.Add(0);
    }

    /// <summary>Returns the metric attribute for a kind of link, such as grpc.</summary>
    internal static KeyValuePair<string, object?> CreateLinkTag(string name) => new("divco.exchange.link", name);

    internal static void RecordDuration(Collective collective, TimeSpan whole, TimeSpan waited)
    {
        _durations.Record(whole.TotalSeconds, _collectives[(int)collective]);
        _waits.Record(waited.TotalSeconds, _collectives[(int)collective]);
    }

    internal static void RecordBytes(KeyValuePair<string, object?> link, long sent, long received)
    {
        if (sent > 0)
        {
            _bytes.Add(sent, _transmit, link);
        }

        if (received > 0)
        {
            _bytes.Add(received, _receive, link);
        }
    }

    internal static void CountStateBytes(long bytes) => _stateBytes.Add(bytes);

    internal static void CountLostPeer() => _lost.Add(1);

    internal static void CountRefusedStream() => _refused.Add(1);

    internal static void ChangeParkedStreams(int change) => _parked.Add(change);

    internal static Activity? StartSpan(Collective collective, Operation operation) =>
        Source
            .StartActivity($"exchange {_collectives[(int)collective].Value}")
            ?.SetTag("divco.exchange.update", operation.Update)
            .SetTag("divco.exchange.number", operation.Number);
}
