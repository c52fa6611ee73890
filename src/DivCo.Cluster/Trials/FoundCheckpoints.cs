using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>The content of a trial's checkpoint folder.</summary>
/// <param name="HighestEpoch">Highest quorum epoch in the names of the checkpoints, including unusable ones. 0 if there are none.</param>
/// <param name="Intact">The newest intact checkpoint of the trial, and all others that are at least as new as those in its record.</param>
/// <param name="Unusable">Checkpoints that would be among them, but can't be used.</param>
internal sealed record FoundCheckpoints(
    uint HighestEpoch,
    IReadOnlyList<CheckpointEntry> Intact,
    IReadOnlyList<UnusableCheckpoint> Unusable
)
{
    /// <summary>Message for users that names the checkpoints that can't be used, and the reasons. Empty if there are none.</summary>
    public string Warning => string.Concat(Unusable.Select(one => $"; {one.Name} {one.Reason}").Take(3));

    /// <summary>Returns the content of a folder that can't be reached now. The trial waits for it.</summary>
    public static FoundCheckpoints CreateUnavailable(string reason) =>
        new(HighestEpoch: 0, Intact: [], [new UnusableCheckpoint("the folder", CheckpointFault.Storage, reason)]);

    /// <summary>Reads a folder's checkpoints from the newest to the oldest, and stops when the others don't matter.</summary>
    /// <param name="known">The checkpoints in the trial's record.</param>
    /// <param name="read">Reads a checkpoint by its name. Throws a <see cref="CheckpointException"/> if it can't be used.</param>
    public static FoundCheckpoints Read(
        IEnumerable<string> names,
        IEnumerable<CheckpointEntry> known,
        Func<string, CheckpointEntry> read
    )
    {
        var newestKnown = known.Select(entry => (entry.Epoch, entry.Step)).DefaultIfEmpty().Max();
        var newestFirst = names.OrderByDescending(Locate).ToList();
        var intact = new List<CheckpointEntry>();
        var unusable = new List<UnusableCheckpoint>();
        foreach (
            var name in newestFirst.TakeWhile(name => intact.Count == 0 || Locate(name).CompareTo(newestKnown) >= 0)
        )
        {
            try
            {
                intact.Add(read(name));
            }
            catch (CheckpointException e)
            {
                unusable.Add(new UnusableCheckpoint(name, e.Fault, Describe(name, e)));
            }
        }

        // The trial falls back to an older checkpoint if its newest one is gone, for example after the results were restored from a backup.
        var last = CheckpointName.Format(newestKnown.Step, newestKnown.Epoch);
        if (intact.Count > 0 && Locate(intact[0].Name).CompareTo(newestKnown) < 0 && !newestFirst.Contains(last))
        {
            unusable.Add(new UnusableCheckpoint(last, CheckpointFault.Missing, "is not used: it's gone"));
        }

        return new FoundCheckpoints(newestFirst.Select(name => Locate(name).Epoch).FirstOrDefault(), intact, unusable);
    }

    internal static (uint Epoch, int Step) Locate(string name) =>
        CheckpointName.TryParse(name, out var step, out var epoch) ? (epoch, step) : default;

    private static string Describe(string name, CheckpointException e) =>
        Path.GetFileName(e.File) == name
            ? $"is not used: {e.Reason}"
            : $"is not used: {Path.GetFileName(e.File)}: {e.Reason}";
}
