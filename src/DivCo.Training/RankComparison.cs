using DivCo.Collectives.Exchange;

namespace DivCo.Training;

/// <summary>
/// The check that all ranks make together before each checkpoint and after each report. Their losses and states are the same unless a device or a
/// copy is faulty. All ranks learn the outcome, so none of them waits for a rank that has given up.
/// </summary>
internal static class RankComparison
{
    /// <summary>The number of the check's collective: after those of an update, and before those of an evaluation.</summary>
    private const int Bucket = ShardedEvaluation.FirstBucket - 1;

    /// <summary>Throws unless the losses of all ranks are finite. Call it between two steps.</summary>
    /// <param name="comparesStates">True to compare the hashes of the states too. That reads each rank's whole state.</param>
    /// <exception cref="DivergedException">A loss of any rank isn't finite.</exception>
    /// <exception cref="DifferentStatesException">The states differ.</exception>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public static void Check(TrainingRun run, bool comparesStates)
    {
        var replica = run.Replica;
        var members = run.Communicator.Quorum.Members;
        var findings = members.Count == 1 ? [] : Gather(run, comparesStates);
        var diverged = members.Zip(findings).Where(rank => !rank.Second.IsFinite).Select(rank => rank.First).ToList();
        if (diverged.Count > 0 && diverged.Count < members.Count)
        {
            throw new DivergedException(
                $"a loss became NaN or infinite at step {replica.Step} on {string.Join(", ", diverged)}, but not on the other workers: "
                    + "a device computes or copies wrongly; test the devices with 'divco verify', and resume the trial on others"
            );
        }

        DivergedException.ThrowIfAny(replica.Step, replica.Losses, replica.Config);
        if (findings.DistinctBy(finding => finding.Sha256).Count() > 1)
        {
            throw new DifferentStatesException(
                $"the workers have different weights after step {replica.Step}, so its checkpoint isn't saved"
            );
        }
    }

    private static List<Finding> Gather(TrainingRun run, bool comparesStates)
    {
        var replica = run.Replica;
        var isFinite = replica.Losses.Values.All(double.IsFinite);
        var sha256 = comparesStates && replica.PromisesEqualBits ? replica.Sha256() : "";
        byte[] own = [Convert.ToByte(isFinite), .. Convert.FromHexString(sha256)];
        var records = run.Communicator.GatherRecords(new Operation(replica.Updates - 1, Bucket), own, _ => own.Length);
        return [.. records.Select(record => new Finding(record[0] != 0, Convert.ToHexString(record.AsSpan(1))))];
    }

    /// <param name="Sha256">The hash of the rank's state. Empty if the states aren't compared.</param>
    private sealed record Finding(bool IsFinite, string Sha256);
}
