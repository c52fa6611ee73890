using System.Diagnostics.Metrics;
using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Tests.Devices;

public sealed class PoolGaugesTests
{
    /// <summary>If the pool moves to another silo, the new silo counts the same devices and trials. So the old silo must remove its counts.</summary>
    [Fact]
    public void A_pool_that_moves_away_leaves_no_counts_behind()
    {
        var thread = Environment.CurrentManagedThreadId;
        var sums = new Dictionary<string, long>();
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, it) =>
        {
            if (instrument.Meter.Name == ClusterTelemetry.Name)
            {
                it.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<long>(
            (instrument, change, _, _) =>
            {
                // Ignore the counts of other tests, which run on other threads.
                if (Environment.CurrentManagedThreadId == thread)
                {
                    sums[instrument.Name] = sums.GetValueOrDefault(instrument.Name) + change;
                }
            }
        );
        listener.Start();

        Device[] devices = [Of("cpu0"), Of("cpu1")];
        var state = new DevicePoolState { Leases = { ["t/0"] = new Lease("t/0", 1, [devices[0]]) } };
        using var live = new LiveGauges("unused", TimeProvider.System);
        var gauges = new PoolGauges(live);
        gauges.Set(
            state,
            devices,
            Scheduler.Assign(devices, [new("t/0", 1), new("t/1", 2)], state.Leases, [], [], default),
            firstWaiting: []
        );
        Assert.Equal(
            ["divco.device.count 2", "divco.device.wanted 3", "divco.queue.length 1"],
            sums.Select(sum => $"{sum.Key} {sum.Value}").Order()
        );
        gauges.Clear();
        Assert.All(sums.Values, sum => Assert.Equal(0, sum));
    }

    private static Device Of(string name) => new($"a/{name}", "a", "avx2", new Uri("http://127.0.0.1:1"), "1");
}
