using System.Diagnostics.Metrics;

namespace DivCo.Cluster;

/// <summary>Counts one sweep or trial in the metric of its current state, while its grain is active on this silo.</summary>
internal sealed class StateCount(UpDownCounter<long> counter)
{
    private string? _state;

    /// <param name="state">The new state. Null if the sweep or trial has ended or its grain is deactivated.</param>
    public void SetState(string? state)
    {
        if (_state == state)
        {
            return;
        }

        Add(_state, -1);
        Add(state, +1);
        _state = state;
    }

    private void Add(string? state, int change)
    {
        if (state is not null)
        {
            counter.Add(change, new KeyValuePair<string, object?>(ClusterTelemetry.State, state));
        }
    }
}
