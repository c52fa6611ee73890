using DivCo.Cluster.Trials;
using DivCo.Protocol;

namespace DivCo.Cluster.Results;

/// <summary>The meaning of an id that a user has chosen: the newest sweep that continues it.</summary>
internal static class Experiment
{
    /// <summary>Returns the id of the newest continuation. Returns the id itself if it has none, or if divco has chosen it.</summary>
    public static string FindNewest(ResultsLayout results, string id) =>
        results
            .ListSweeps()
            .Where(sweep => SweepId.AreNumberedAlike(id, sweep.Id))
            .Select(sweep => (sweep.Id, Generation: CountAncestors(sweep, id)))
            .Prepend((Id: id, Generation: 0))
            .MaxBy(sweep => sweep.Generation)
            .Id;

    /// <summary>Returns 0 for a sweep of another experiment, and for an attempt whose proofs haven't held.</summary>
    private static int CountAncestors(SweepFolder sweep, string id)
    {
        try
        {
            if (SweepCall.Read(sweep) is not { HasChosenId: true, Ancestors: [var first, ..] } call || first != id)
            {
                return 0;
            }

            var status = File.Exists(sweep.Summary) ? SweepFiles.Read(sweep).Status : null;
            return status is { ChecksKeptTrials: true } && status.State.HasEnded() ? 0 : call.Ancestors.Count;
        }
        catch (Exception e) when (e is IOException or InvalidDataException or UnauthorizedAccessException)
        {
            return 0; // a list of the sweeps warns of it
        }
    }
}
