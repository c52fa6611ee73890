using Orleans.Concurrency;

namespace DivCo.Cluster.Devices;

/// <summary>The sweep of a trial that holds devices. The key is the sweep's id.</summary>
public interface ISweepOfLease : IGrainWithStringKey
{
    /// <summary>Activates the sweep's grain, which then activates the grains of its live trials.</summary>
    [OneWay]
    Task Activate();
}
