namespace DivCo.Cluster;

/// <summary>A gauge whose tags name a trial. Each series only exists while a source reports it to <see cref="LiveGauges"/>.</summary>
internal sealed record LiveGauge(string Name, string Description, string? Unit = null)
{
    private const int MaxTextLength = 300;

    /// <summary>Must come before the gauges, because each adds itself.</summary>
    private static readonly List<LiveGauge> _all = [];

    public static readonly LiveGauge LeaseStart = Declare(
        "divco.device.lease.start",
        "Unix time at which a trial got its devices. Its tags join the metrics of a device to the trial, sweep, owner, group and node",
        "s"
    );

    public static readonly LiveGauge QueuePlace = Declare(
        "divco.queue.place",
        "Place of each of the first waiting trials, with its reason. It's 0 if free devices wouldn't help the trial"
    );

    public static readonly LiveGauge QueueWait = Declare(
        "divco.queue.wait",
        "Time for which each of the first waiting trials has waited",
        "s"
    );

    public static readonly LiveGauge Step = Declare(
        "divco.trial.step",
        "The last step that the trial has reported, with its searched settings"
    );

    public static readonly LiveGauge Progress = Declare(
        "divco.trial.progress",
        "Share of its steps that the trial has trained"
    );

    public static readonly LiveGauge Speed = Declare(
        "divco.trial.speed",
        "Samples per second between the last two reports"
    );

    public static readonly LiveGauge Goal = Declare(
        "divco.trial.goal",
        "The latest value of each metric that the sweep optimizes"
    );

    public static readonly LiveGauge Loss = Declare("divco.trial.loss", "The latest value of each loss");

    public static readonly LiveGauge GradientNorm = Declare(
        "divco.trial.gradient.norm",
        "The largest gradient norm of each network between the last two reports, before clipping"
    );

    public static readonly LiveGauge LearningRate = Declare(
        "divco.trial.learning_rate",
        "The latest learning rate of each network"
    );

    public static readonly LiveGauge Skips = Declare(
        "divco.trial.skips",
        "Updates that the trial has skipped because of a NaN or an infinity"
    );

    public static readonly LiveGauge CheckpointTime = Declare(
        "divco.trial.checkpoint.time",
        "Unix time at which the trial last saved a checkpoint, or got its devices",
        "s"
    );

    public static readonly LiveGauge End = Declare(
        "divco.trial.end",
        "Unix time at which the trial has ended, with its state and the reason",
        "s"
    );

    public static IReadOnlyList<LiveGauge> All => _all;

    /// <summary>Returns a text that is short enough for a tag.</summary>
    public static string Shorten(string text) =>
        text.Length > MaxTextLength ? $"{string.Concat(text.EnumerateRunes().Take(MaxTextLength))}..." : text;

    public LiveValue Measure(double value, params KeyValuePair<string, object?>[] tags) => new(this, new(value, tags));

    public LiveValue Measure(DateTimeOffset time, params KeyValuePair<string, object?>[] tags) =>
        Measure(time.ToUnixTimeMilliseconds() / 1e3, tags);

    private static LiveGauge Declare(string name, string description, string? unit = null)
    {
        _all.Add(new(name, description, unit));
        return _all[^1];
    }
}
