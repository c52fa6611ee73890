using System.Diagnostics;
using System.Diagnostics.Metrics;

namespace DivCo.Engine.Training;

/// <summary>
/// The metrics of training, with the device as attribute. That keeps the number of series small, since each device trains one trial at a time.
/// The device pool reports which trial that is. Recording allocates nothing and doesn't affect the weights.
/// </summary>
public static class TrainingTelemetry
{
    /// <summary>Name of the meter and of the activity source.</summary>
    public const string Name = "DivCo.Training";

    /// <summary>The attribute with the device's id.</summary>
    public const string Device = "divco.device.id";

    internal static readonly ActivitySource Source = new(Name);

    private static readonly Meter _meter = new(Name);

    private static readonly InstrumentAdvice<double> _times = new()
    {
        HistogramBucketBoundaries = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
    };

    private static readonly InstrumentAdvice<long> _sizes = new()
    {
        HistogramBucketBoundaries =
        [
            1L << 16,
            1L << 18,
            1L << 20,
            1L << 22,
            1L << 24,
            1L << 26,
            1L << 28,
            1L << 30,
            1L << 32,
        ],
    };

    internal static readonly Histogram<double> Steps = _meter.CreateHistogram(
        "divco.training.step.duration",
        "s",
        "Time from the start of a step to its end",
        null,
        _times
    );

    internal static readonly Histogram<double> Phases = _meter.CreateHistogram(
        "divco.training.step.phase",
        "s",
        "Time of a step by phase: data (loading samples), exchange (collectives), wait (for peers, a queued checkpoint or a full disk), compute (everything else)",
        null,
        _times
    );

    internal static readonly Counter<long> Samples = _meter.CreateCounter<long>(
        "divco.training.samples",
        "{sample}",
        "Samples that all ranks have trained on, counted by rank 0"
    );

    internal static readonly Histogram<double> CheckpointWaits = _meter.CreateHistogram(
        "divco.checkpoint.wait",
        "s",
        "Time that the steps waited for a checkpoint",
        null,
        _times
    );

    internal static readonly Histogram<double> CheckpointWrites = _meter.CreateHistogram(
        "divco.checkpoint.duration",
        "s",
        "Time to save a checkpoint in the background, including metrics and sample images",
        null,
        _times
    );

    internal static readonly Histogram<long> CheckpointSizes = _meter.CreateHistogram(
        "divco.checkpoint.size",
        "By",
        "Total size of a checkpoint's files",
        null,
        _sizes
    );
}
