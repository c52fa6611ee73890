using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>
/// One trial on one device. All its actions run on the device's thread. Disposing it frees the memory that the trial uses on the device.
/// </summary>
internal interface IDeviceTrial : IDisposable
{
    WorkerTicket Ticket { get; }

    /// <summary>Why training is paused, for example because the disk is full. Null if it isn't paused.</summary>
    Obstacle? Obstacle { get; }

    /// <inheritdoc cref="QuorumReport.Warning"/>
    string? Warning => null;

    /// <summary>
    /// Number of updates (optimizer steps of one network) that the device has finished. Other threads may read it while the device trains.
    /// </summary>
    long Updates { get; }

    /// <inheritdoc cref="QuorumReport.Reading"/>
    string? Reading => null;

    /// <summary>
    /// Notifies the trial's grain that something changed. The grain then polls its workers immediately, not only at its next regular poll.
    /// </summary>
    void Notify();

    /// <summary>Loads the data set and creates the networks before the first action needs them.</summary>
    void Preload(CancellationToken cancel);

    /// <summary>
    /// Lets other workers of the trial copy this worker's state, if they are new or behind. They may copy it until the caller disposes the result.
    /// </summary>
    IDisposable ShareState(string deviceId, uint epoch);

    /// <summary>Runs an action and returns how it ended. Errors become part of the result, and are never thrown.</summary>
    DeviceExit Execute(QuorumAction action, Prepare assignment, Func<bool> stopRequested, CancellationToken abort);

    /// <summary>
    /// Saves the worker's state in a checkpoint, unless the trial's folder has that state or a newer one. Needs no other server: the trial finds the
    /// checkpoint when it continues. Errors are logged, and never thrown.
    /// </summary>
    void Save();
}

/// <summary>
/// The result of an action. <paramref name="Held"/> is the last update in the
/// worker's training state after the action. Null if the worker has no state.
/// </summary>
internal sealed record DeviceExit(QuorumExit Exit, QuorumCommit? Held, string Reason, string? LostPeer = null);
