using System.Diagnostics.Metrics;

namespace DivCo.Cluster;

/// <summary>Counts one sweep or trial in the metric of its current state and its owner, while its grain is active on this silo.</summary>
internal sealed class StateCount(UpDownCounter<long> counter)
{
    private (string? State, string? Owner) _counted;

    /// <param name="state">The new state. Null if the sweep or trial has ended or its grain is deactivated.</param>
    /// <param name="owner">Null if the owner isn't known.</param>
    public void SetState(string? state, string? owner = null)
    {
        if (_counted == (state, owner))
        {
            return;
        }

        Add(-1);
        _counted = (state, owner);
        Add(+1);
    }

    private void Add(int change)
    {
        if (_counted.State is { } state)
        {
            counter.Add(change, new(ClusterTelemetry.State, state), ClusterTelemetry.TagOwner(_counted.Owner));
        }
    }
}
