using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Checkpoints that were already in a trial's folder when the trial's record was created. The same trial wrote
/// them earlier, but its earlier record was lost or belongs to another cluster. Weights depend only on the
/// trial's settings and the step, so the trial can use these checkpoints, no matter which workers wrote them.
/// </summary>
/// <param name="HighestEpoch">
/// Highest quorum epoch in the names of the checkpoints, including damaged ones and those of other
/// trials. 0 if there are none. The epoch increases whenever a trial forms a new quorum (set of workers).
/// </param>
/// <param name="Whole">Intact checkpoints that match the trial's hash.</param>
internal sealed record FoundCheckpoints(uint HighestEpoch, IReadOnlyList<CheckpointEntry> Whole)
{
    public static FoundCheckpoints Find(CheckpointFolder folder, string trialHash) =>
        new(FindHighestEpoch(folder), [.. folder.FindIntact(trialHash).Select(CheckpointEntry.From)]);

    public static uint FindHighestEpoch(CheckpointFolder folder) =>
        folder
            .ListNames()
            .Select(name => CheckpointName.TryParse(name, out _, out var epoch) ? epoch : 0)
            .DefaultIfEmpty(0u)
            .Max();

    /// <summary>
    /// Returns one checkpoint for each step, oldest first. Leaves out a checkpoint if its quorum epoch is higher than that of a later step.
    /// </summary>
    public IReadOnlyList<CheckpointEntry> ToLedger()
    {
        List<CheckpointEntry> line = [];
        foreach (var entry in Whole.OrderByDescending(entry => entry.Step).ThenByDescending(entry => entry.Epoch))
        {
            if (line.Count == 0 || (entry.Step < line[^1].Step && entry.Epoch <= line[^1].Epoch))
            {
                line.Add(entry);
            }
        }

        line.Reverse();
        return line;
    }
}

/// <summary>Search for the newest intact checkpoint. Verifies each checkpoint only once.</summary>
internal sealed class ResumePoint(CheckpointFolder folder)
{
    private readonly Dictionary<string, string?> _faults = [];
    private readonly Dictionary<string, bool?> _exact = [];

    /// <summary>Message for users that names the checkpoints that can't be used, and the reasons. Empty if there are none.</summary>
    public string Warning { get; private set; } = "";

    /// <param name="hardwareClass">
    /// Hardware class on which the checkpoint must have been trained. Devices
    /// of one class compute equal results bit for bit. Null to allow any class.
    /// </param>
    /// <returns>The checkpoint. Null if none is intact; the trial then starts from step 0 and reaches the same weights.</returns>
    public async Task<CheckpointEntry?> Find(
        IReadOnlyList<CheckpointEntry> newestFirst,
        string trialHash,
        string? hardwareClass
    )
    {
        foreach (var entry in newestFirst)
        {
            var key = $"{entry.ManifestSha256} {hardwareClass}";
            if (!_faults.TryGetValue(key, out var fault))
            {
                fault = await Task.Run(() => FaultOf(entry, trialHash, hardwareClass));
                _faults[key] = fault;
            }

            if (fault is null)
            {
                return entry;
            }

            var warning = $"; {entry.Name} is not used: {fault}";
            Warning = Warning.Contains(warning, StringComparison.Ordinal) ? Warning : Warning + warning;
        }

        return null;
    }

    /// <summary>
    /// Returns a message if a release with different arithmetic wrote the newest checkpoint. Starting over would lose the work, and
    /// resuming would give weights that can't be reproduced. So the trial waits until a user has decided. Null if the trial can resume.
    /// </summary>
    public async Task<string?> FindConflict(IReadOnlyList<CheckpointEntry> newestFirst, string trialHash, bool inexact)
    {
        if (inexact || newestFirst.Count == 0)
        {
            return null;
        }

        foreach (var entry in newestFirst)
        {
            if (!_exact.TryGetValue(entry.ManifestSha256, out var exact))
            {
                exact = await Task.Run(() => IsExact(entry, trialHash));
                _exact[entry.ManifestSha256] = exact;
            }

            if (exact is { } known)
            {
                return known
                    ? null
                    : $"waiting: {entry.Name} was trained by an earlier release with different arithmetic; "
                        + "to resume from it anyway, run divco resume --inexact; to start over, submit the sweep under another id";
            }
        }

        return null;
    }

    /// <summary>
    /// Returns true if the checkpoint was computed with the same arithmetic that this release uses. Null if the checkpoint can't be used at all.
    /// </summary>
    private bool? IsExact(CheckpointEntry entry, string trialHash)
    {
        try
        {
            return folder.ReadManifest(entry.Name, trialHash).HasCurrentArithmetic;
        }
        catch (CheckpointException)
        {
            return null;
        }
    }

    private string? FaultOf(CheckpointEntry entry, string trialHash, string? hardwareClass)
    {
        try
        {
            var manifest = folder.Verify(entry.Name, trialHash, entry.ManifestSha256);
            return hardwareClass is null || manifest.HardwareClass == hardwareClass
                ? null
                : $"it was computed on {manifest.HardwareClass}, but these devices are {hardwareClass}, and only devices of one hardware class compute equal results";
        }
        catch (CheckpointException e)
        {
            return e.Message;
        }
    }
}
