using Orleans.Concurrency;

namespace DivCo.Cluster.Devices;

/// <summary>A trial that waits for devices or holds some. The key is the trial's id.</summary>
public interface ILeaseHolder : IGrainWithStringKey
{
    /// <summary>Notifies the trial of a change, so that it checks its devices and workers now instead of at its next poll.</summary>
    [OneWay]
    Task Notify();
}
