using DivCo.Collectives.Exchange;

namespace DivCo.Engine.Training;

/// <summary>
/// The check that all ranks make together whenever they read their updates' numbers. Their skips and states are the same unless a device or a
/// copy is faulty. All ranks learn the outcome, so none of them waits for a rank that has given up.
/// </summary>
internal static class RankComparison
{
    /// <summary>Throws unless all ranks agree. Call it between two steps.</summary>
    /// <param name="hasDiverged">True if this rank has found a <see cref="Divergence"/>.</param>
    /// <param name="comparesStates">True to compare the checksums of the states too. That reads each rank's whole state.</param>
    /// <exception cref="DivergedException">Only some ranks have diverged, and the trial doesn't promise equal bits.</exception>
    /// <exception cref="DifferentStatesException">The ranks differ, although they should have equal bits.</exception>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public static void Check(TrainingRun run, PauseExchange exchange, bool hasDiverged, bool comparesStates)
    {
        var replica = run.Replica;
        var members = run.Communicator.Quorum.Members;
        var findings = members.Count == 1 ? [] : Gather(run, exchange, hasDiverged, comparesStates);
        var diverged = members.Zip(findings).Where(rank => rank.Second.HasDiverged).Select(rank => rank.First).ToList();
        if (diverged.Count > 0 && diverged.Count < members.Count)
        {
            var problem =
                $"a NaN or an infinity has appeared by step {replica.Step} on {string.Join(", ", diverged)}, but not on the other workers";
            throw replica.PromisesEqualBits
                ? new DifferentStatesException($"{problem}: a device computes or copies wrongly")
                : new DivergedException(problem);
        }

        if (findings.DistinctBy(finding => finding.Checksum).Count() > 1)
        {
            throw new DifferentStatesException(
                $"the workers have different weights after step {replica.Step}, so its checkpoint isn't saved"
            );
        }
    }

    private static List<Finding> Gather(TrainingRun run, PauseExchange exchange, bool hasDiverged, bool comparesStates)
    {
        var replica = run.Replica;
        var checksum = comparesStates && replica.PromisesEqualBits ? replica.ComputeChecksum() : [];
        byte[] own = [Convert.ToByte(hasDiverged), .. checksum];
        var records = exchange.Gather(own);
        return [.. records.Select(record => new Finding(record[0] != 0, Convert.ToHexString(record.AsSpan(1))))];
    }

    /// <param name="Checksum">The checksum of the rank's state. Empty if the states aren't compared.</param>
    private sealed record Finding(bool HasDiverged, string Checksum);
}
