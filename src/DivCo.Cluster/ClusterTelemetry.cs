using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Text.Json;

namespace DivCo.Cluster;

/// <summary>
/// Metrics and traces of the grains. Grains report events so rarely that new tags for each event cost little. A counter's series never ends,
/// so only a <see cref="LiveGauge"/> may have the id of a sweep or trial as a tag.
/// </summary>
internal static class ClusterTelemetry
{
    /// <summary>Name of the meter and of the activity source.</summary>
    public const string Name = "DivCo.Cluster";

    /// <summary>Name of the meter of <see cref="Live"/>.</summary>
    public const string LiveName = "DivCo.Cluster.Live";

    public const string State = "divco.state";

    public const string Reason = "divco.reason";

    public const string Group = "divco.group";

    public const string Sweep = "divco.sweep.id";

    /// <summary>Values of the tag divco.cause: the reason why a trial's workers were regrouped. Each new group starts a new quorum epoch.</summary>
    private static readonly string[] _quorumCauses =
    [
        "first",
        "failed",
        "lost",
        "peer_lost",
        "silent",
        "sync_timeout",
        "diverged",
        "leave",
        "join",
        "superseded",
    ];

    public static readonly ActivitySource Source = new(Name);

    public static readonly LiveGauges Live = new(LiveName, TimeProvider.System);

    private static readonly Meter _meter = new(Name);

    private static readonly InstrumentAdvice<double> _times = new()
    {
        HistogramBucketBoundaries =
        [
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
            60,
            300,
            900,
            3600,
            14400,
            86400,
        ],
    };

    public static readonly UpDownCounter<long> Sweeps = _meter.CreateUpDownCounter<long>(
        "divco.sweep.count",
        "{sweep}",
        "Unfinished sweeps by state and owner, coordinated by this silo"
    );

    public static readonly UpDownCounter<long> Trials = _meter.CreateUpDownCounter<long>(
        "divco.trial.count",
        "{trial}",
        "Unfinished trials by state and owner, led by this silo"
    );

    public static readonly UpDownCounter<long> Devices = _meter.CreateUpDownCounter<long>(
        "divco.device.count",
        "{device}",
        "Devices of the cluster by group and state, reported by the device pool"
    );

    public static readonly UpDownCounter<long> Waiting = _meter.CreateUpDownCounter<long>(
        "divco.queue.length",
        "{trial}",
        "Trials waiting for devices, reported by the device pool. The tag divco.reason is devices, or limit if that of their sweep or owner delays them"
    );

    public static readonly UpDownCounter<long> Stalled = _meter.CreateUpDownCounter<long>(
        "divco.trial.stalled",
        "{trial}",
        "Trials that have devices, but have made no progress for much longer than usual"
    );

    public static readonly UpDownCounter<long> Blocked = _meter.CreateUpDownCounter<long>(
        "divco.trial.blocked",
        "{trial}",
        "Trials that are paused, because their checkpoints or metrics can't be written"
    );

    public static readonly UpDownCounter<long> Undecided = _meter.CreateUpDownCounter<long>(
        "divco.trial.undecided",
        "{trial}",
        "Trials that can't continue from their checkpoints until a user decides how, for example after an upgrade"
    );

    private static readonly Gauge<int> _ready = _meter.CreateGauge<int>(
        "divco.server.ready",
        null,
        "1 if the server can be used, 0 if not"
    );

    private static volatile Func<bool> _areRecordsLost = () => false;

    public static readonly ObservableGauge<int> RecordsLost = _meter.CreateObservableGauge(
        "divco.records.lost",
        () => _areRecordsLost() ? 1 : 0,
        null,
        "1 if the server has found that the cluster's records are lost, 0 if not"
    );

    public static readonly UpDownCounter<long> WantedDevices = _meter.CreateUpDownCounter<long>(
        "divco.device.wanted",
        "{device}",
        "Devices that trials use or wait for in a worker group, for autoscalers; reported by the device pool"
    );

    private static readonly Counter<long> _trialTransitions = _meter.CreateCounter<long>(
        "divco.trial.transitions",
        "{trial}",
        "Changes of a trial's state, by new state and owner"
    );

    private static readonly Counter<long> _preemptions = _meter.CreateCounter<long>(
        "divco.trial.preemptions",
        "{trial}",
        "Times that a trial gave its devices to another one or to its owner's limit, by owner"
    );

    private static readonly Counter<long> _moves = _meter.CreateCounter<long>(
        "divco.trial.moves",
        "{trial}",
        "Times that a trial gave its devices up for others that suit it better, by owner"
    );

    private static readonly Counter<long> _quorumChanges = _meter.CreateCounter<long>(
        "divco.quorum.changes",
        "{epoch}",
        "Times that a trial's workers were regrouped (new quorum epochs), by cause"
    );

    private static readonly Histogram<double> _quorumTimes = _meter.CreateHistogram(
        "divco.quorum.formation.duration",
        "s",
        "Time from regrouping a trial's workers (new quorum epoch) until they train",
        null,
        _times
    );

    private static readonly Histogram<double> _queueTimes = _meter.CreateHistogram(
        "divco.queue.duration",
        "s",
        "Time from a trial's first request for devices until it got them",
        null,
        _times
    );

    private static readonly Counter<double> _deviceTime = _meter.CreateCounter<double>(
        "divco.device.time",
        "s",
        "Time of each device while it was leased to a trial, by owner and team of the sweep"
    );

    /// <summary>
    /// Adds zero to every counter. Otherwise, a counter's time series would begin with its first event, and rates would miss that event.
    /// </summary>
    public static void InitializeCounters()
    {
        foreach (var cause in _quorumCauses)
        {
            _quorumChanges.Add(0, new KeyValuePair<string, object?>("divco.cause", cause));
        }
    }

    /// <summary>Adds zero to the counters of an owner, for the same reason as <see cref="InitializeCounters()"/>.</summary>
    public static void InitializeCounters(string? owner)
    {
        _preemptions.Add(0, TagOwner(owner));
        _moves.Add(0, TagOwner(owner));
        foreach (var state in (string[])["queued", "running", "succeeded", "stopped", "paused", "cut short", "failed"])
        {
            _trialTransitions.Add(0, new(State, state), TagOwner(owner));
        }
    }

    /// <param name="owner">Null or empty if the owner isn't known.</param>
    public static KeyValuePair<string, object?> TagOwner(string? owner) =>
        new("divco.owner", string.IsNullOrEmpty(owner) ? "unknown" : owner);

    /// <summary>Returns the tags that name a trial, its sweep and its owner, in metrics and spans alike.</summary>
    public static KeyValuePair<string, object?>[] TagTrial(string trialId, string? owner) =>
        [new("divco.trial.id", trialId), new(Sweep, trialId.Split('/')[0]), TagOwner(owner)];

    public static void SetReady(bool isReady) => _ready.Record(isReady ? 1 : 0);

    /// <summary>Sets the function that each scrape asks whether the cluster's records are lost. If so, the alert DivcoRecordsLost fires.</summary>
    public static void ObserveRecordsLost(Func<bool> areLost) => _areRecordsLost = areLost;

    public static void CountTrialTransition(string state, string? owner) =>
        _trialTransitions.Add(1, new(State, state), TagOwner(owner));

    public static void CountPreemption(string? owner) => _preemptions.Add(1, TagOwner(owner));

    public static void CountMove(string? owner) => _moves.Add(1, TagOwner(owner));

    public static void CountQuorumChange(string cause) =>
        _quorumChanges.Add(1, new KeyValuePair<string, object?>("divco.cause", cause));

    public static void RecordQuorumTime(TimeSpan after) => _quorumTimes.Record(after.TotalSeconds);

    /// <param name="owner">Null if the owner isn't known.</param>
    /// <param name="team">Null if the owner has no team.</param>
    public static void CountDeviceTime(TimeSpan time, string? owner, string? team) =>
        _deviceTime.Add(time.TotalSeconds, TagOwner(owner), new("divco.team", team ?? ""));

    public static void RecordQueueTime(TimeSpan waited) => _queueTimes.Record(waited.TotalSeconds);

    public static string ToSnakeCase<T>(T value)
        where T : struct, Enum => JsonNamingPolicy.SnakeCaseLower.ConvertName($"{value}");
}
