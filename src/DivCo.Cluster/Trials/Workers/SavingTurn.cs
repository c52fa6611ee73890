using DivCo.Engine.Checkpoints;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The order in which workers save their state. If all workers of a trial shut down at once, one of them should write it, and not all of them over
/// the same network. So lower ranks go first.
/// </summary>
internal static class SavingTurn
{
    /// <summary>Returns true if the folder has this checkpoint or a newer one. A worker waits up to ten seconds for another one that has begun.</summary>
    public static bool IsTakenByOthers(CheckpointFolder checkpoints, int step, uint epoch, int rank, TimeProvider time)
    {
        var turn = TimeSpan.FromMilliseconds(250) * Math.Clamp(rank, 0, 8);
        var start = time.GetTimestamp();
        while (!checkpoints.HasReached(step, epoch))
        {
            var patience = checkpoints.HasBegun(step, epoch) ? TimeSpan.FromSeconds(10) : turn;
            if (time.GetElapsedTime(start) >= patience)
            {
                return false;
            }

            Task.Delay(TimeSpan.FromMilliseconds(50), time).GetAwaiter().GetResult();
        }

        return true;
    }
}
