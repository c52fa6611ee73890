using Orleans.Concurrency;

namespace DivCo.Cluster.Trials;

/// <summary>The part of the sweep's grain that its trials call. The key is the sweep's id.</summary>
public interface ISweepReports : IGrainWithStringKey
{
    /// <summary>Notifies the sweep of a change in this trial. When the sweep has finished its current work, it polls the trial.</summary>
    [OneWay, AlwaysInterleave]
    Task Notify(int trial);
}
