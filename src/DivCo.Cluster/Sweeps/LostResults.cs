using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The rule for a sweep that is submitted again, although some of its succeeded trials have lost their last checkpoints.</summary>
internal static class LostResults
{
    /// <summary>
    /// Refuses a succeeded sweep whose best trial is lost, because it would report a result that doesn't exist. Other lost
    /// trials only get a notice: users remove them to free space, and the rest of the sweep must still continue.
    /// </summary>
    /// <param name="lost">Indices of the trials, from <see cref="CheckpointCleanup.FindLost"/>.</param>
    public static SweepChange Judge(CoordinatorState state, SweepFolder folder, IReadOnlyList<int> lost)
    {
        if (lost.Count == 0)
        {
            return new SweepChange(null);
        }

        var trials = Violation.Shorten(string.Join(", ", lost));
        var message =
            $"in {folder.Root}, the last checkpoint of trial {trials} is gone, damaged or from another trial; "
            + $"put it back, repeat its steps since an earlier one with divco resume {folder.Id}/N, or give it up with divco delete {folder.Id}/N";
        var lacksBest = TrialRanking.FindBest(state) is not { } best || lost.Contains(best.Index);
        return state.Phase == SweepPhase.Succeeded && lacksBest
            ? new SweepChange(
                null,
                $"{message}; to train the whole sweep again, pass resume=False (--no-resume), and another id or none"
            )
            : new SweepChange(null) { Notice = message };
    }
}
