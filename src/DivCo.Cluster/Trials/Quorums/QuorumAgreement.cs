namespace DivCo.Cluster.Trials;

/// <summary>
/// Comparison of the training states of halted workers. After the same update in the same quorum, all states must be equal bit for bit. If they
/// differ, a device or a copy is faulty, and all states of that quorum are discarded. A majority proves nothing: the worker with the wrong weights
/// may have contributed to everybody's gradients.
/// </summary>
internal static class QuorumAgreement
{
    /// <returns>
    /// The workers whose states are trusted, and a text that describes the differences between states. The text is empty if all states are equal.
    /// </returns>
    public static (IReadOnlyList<HaltedWorker> Trusted, string Evidence) FindTrusted(IReadOnlyList<HaltedWorker> halted)
    {
        List<HaltedWorker> trusted = [];
        var evidence = "";
        var holders = halted.Where(worker => worker.Report.Commit is not null);
        foreach (var quorum in holders.GroupBy(worker => worker.Report.Commit!.Epoch))
        {
            if (quorum.GroupBy(worker => worker.Report.Commit!.Updates).FirstOrDefault(Differ) is not { } level)
            {
                trusted.AddRange(quorum);
                continue;
            }

            var hashes = level.Select(worker => $"{worker.Device.Id} has {ShortHash(worker.Report.Commit!.Sha256)}");
            evidence +=
                $"; the workers' states after update {level.Key} differ (quorum {quorum.Key}: {string.Join(", ", hashes)}), "
                + "so none of them is kept, and no checkpoint has them; a device computes or copies wrongly: test the devices with 'divco verify'";
        }

        return (trusted, evidence);
    }

    /// <param name="level">Workers that have halted after the same update of the same quorum.</param>
    private static bool Differ(IEnumerable<HaltedWorker> level) =>
        level.Any(worker => worker.Report.Commit!.IsDisputed)
        || QuorumCommit.Disagree(level.Select(worker => worker.Report.Commit));

    private static string ShortHash(string sha256) => sha256.Length > 12 ? sha256[..12] : sha256;
}
