using DivCo.Api.V1;
using Orleans.Concurrency;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The grain that leads one trial. Its key is the trial's id. The sweep's coordinator sends it instructions, and the
/// worker with rank 0 sends it losses and checkpoints. The coordinator calls the trial, and the trial calls the device
/// pool and the workers. No grain waits for an answer in the opposite direction, so grains can't block each other.
/// </summary>
public interface ITrialGrain : ITrialReports
{
    /// <summary>
    /// Applies the coordinator's instructions and returns the trial's current state. Sending the same instructions again is harmless.
    /// </summary>
    Task<TrialReport> Advance(TrialOrder order);

    /// <summary>Returns the trial's current state. This method only reads, so it doesn't wait for a decision in progress.</summary>
    [AlwaysInterleave]
    Task<TrialReport> Status();

    /// <summary>Lists the events of the trial, oldest first. Empty if they belong to a sweep with another identity.</summary>
    [AlwaysInterleave]
    Task<IReadOnlyList<TrialEvent>> Events(string? identity);

    /// <summary>Deletes the trial's record, unless its sweep still has its folder. Returns true if it has deleted one.</summary>
    Task<bool> DeleteRecord();
}
