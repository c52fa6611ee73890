using System.Diagnostics.Metrics;

namespace DivCo.Cluster;

/// <summary>A value in an up-down counter that a grain can set, instead of adding to it.</summary>
/// <param name="tags">Tags that distinguish this value from the counter's other values.</param>
internal sealed class GrainGauge(UpDownCounter<long> counter, params KeyValuePair<string, object?>[] tags)
{
    private long _value;

    public void Set(long value)
    {
        counter.Add(value - _value, tags);
        _value = value;
    }
}
