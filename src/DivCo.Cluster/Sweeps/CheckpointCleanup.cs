using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Cleanup of one sweep's checkpoint folders. Deletes the checkpoints that the sweep no longer keeps, and finds leftover folders that the sweep's
/// stored state doesn't list.
/// </summary>
internal sealed class CheckpointCleanup(string sweep, ServerOptions options, TimeProvider time, ILogger log)
{
    /// <summary>
    /// Lists the checkpoint folders of trials that just ended. The sweep's stored state might not list all these folders, because a worker can crash
    /// after writing a checkpoint and before reporting it.
    /// </summary>
    public IEnumerable<DroppedCheckpoint> FindLeftovers(IReadOnlyDictionary<int, TrialReport> reports) =>
        from entry in reports
        where entry.Value.Phase.HasEnded()
        from name in Folder(entry.Key).ListNames()
        select new DroppedCheckpoint(entry.Key, name);

    /// <summary>
    /// Deletes the checkpoints that the sweep has marked for deletion. If a folder can't be deleted, it stays marked, and
    /// the next call tries again. Never deletes checkpoints that were already on disk when the trial's record was created.
    /// </summary>
    public async Task<CoordinatorState> Delete(CoordinatorState state)
    {
        var deleted =
            state.Doomed.Count == 0
                ? []
                : await Task.Run(() =>
                    state
                        .Doomed.Where(dropped =>
                            !state.IsOrigin(dropped) && Delete(dropped, state.Trials[dropped.Trial].FirstEpoch)
                        )
                        .ToList()
                );
        return deleted.Count == 0 ? state : state with { Doomed = [.. state.Doomed.Except(deleted)] };
    }

    private bool Delete(DroppedCheckpoint dropped, uint firstEpoch)
    {
        if (!CheckpointName.TryParse(dropped.Name, out _, out var epoch) || epoch < firstEpoch)
        {
            return true;
        }

        try
        {
            Folder(dropped.Trial).Delete(dropped.Name);
            return true;
        }
        catch (CheckpointException e)
        {
            log.LogWarning("{Message}", e.Message);
            return false;
        }
    }

    private CheckpointFolder Folder(int trial) =>
        new(options.GetTrialFolders(new TrialId(sweep, trial)).Checkpoints, time);
}
