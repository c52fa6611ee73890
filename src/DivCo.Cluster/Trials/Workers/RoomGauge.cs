using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>Measures how many more workers of a trial would fit into this machine's free memory.</summary>
internal sealed class RoomGauge(TimeProvider time)
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(10);

    private volatile int _workers;

    /// <summary>Timestamp of the last measurement. Null if this quorum has none.</summary>
    private long? _measuredAt;

    /// <inheritdoc cref="QuorumReport.Room"/>
    public int? Workers => _measuredAt is null ? null : _workers;

    public void Reset() => _measuredAt = null;

    /// <summary>Measures again, if the trial may grow and the last measurement is old.</summary>
    public void Measure(Replica replica, Resources resources)
    {
        if (!WorkerCount.IsRange(resources) || (_measuredAt is { } last && time.GetElapsedTime(last) < _period))
        {
            return;
        }

        // Leave half of it for copies of the state, and for other trials that grow at the same moment.
        var workers = HostMemory.MeasureFreeBytes() / 2 / Math.Max(1, replica.EstimateHostBytes());
        _workers = (int)Math.Min(workers, SweepLimits.MaxWorkers);
        _measuredAt = time.GetTimestamp();
    }
}
