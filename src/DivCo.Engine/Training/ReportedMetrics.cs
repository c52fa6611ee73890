using System.Diagnostics;
using DivCo.Formats;

namespace DivCo.Engine.Training;

/// <summary>
/// Collects the metrics to report: the latest losses, and the training speed since the last report. The speed doesn't include time between steps, for
/// example for saving a checkpoint.
/// </summary>
/// <param name="losses">Returns the losses of the current state, after waiting until the device has computed them.</param>
/// <param name="clock">Returns the time in the unit of <see cref="Stopwatch.GetTimestamp"/>. Null to use that method.</param>
internal sealed class ReportedMetrics(
    int batchSize,
    Func<IReadOnlyDictionary<string, double>> losses,
    Func<long>? clock = null
)
{
    private readonly Func<long> _clock = clock ?? Stopwatch.GetTimestamp;
    private double? _pace;
    private long _began;
    private long _elapsed;
    private int _steps;

    /// <summary>Returns the current metrics. Waits until the newest losses are computed.</summary>
    public IReadOnlyDictionary<string, double> ReadLatest() =>
        new SortedDictionary<string, double>(
            losses()
                .UnionBy(_pace is { } pace ? [new(MetricNames.SamplesPerS, pace)] : [], metric => metric.Key)
                .ToDictionary(),
            StringComparer.Ordinal
        );

    public void BeginStep() => _began = _clock();

    /// <param name="isRead">
    /// True if the training waits for the device before the next step anyway, for example to report losses. Only in this case does the measured time
    /// include all work of a GPU, because GPUs compute asynchronously.
    /// </param>
    /// <param name="steps">Number of steps since <see cref="BeginStep"/>.</param>
    /// <returns>The time of these steps.</returns>
    public TimeSpan EndStep(bool isRead, int steps = 1)
    {
        if (isRead)
        {
            _ = losses();
        }

        _steps += steps;
        var ticks = _clock() - _began;
        _elapsed += ticks;
        _pace = (double)batchSize * _steps / Stopwatch.GetElapsedTime(0, _elapsed).TotalSeconds;
        return Stopwatch.GetElapsedTime(0, ticks);
    }

    /// <summary>Restarts the measurement of the speed with the next step.</summary>
    public void RestartPace()
    {
        _elapsed = 0;
        _steps = 0;
    }
}
