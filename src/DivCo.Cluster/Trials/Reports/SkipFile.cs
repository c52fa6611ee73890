using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>The file skips.jsonl of one trial. It has a line for each skip in its <see cref="SkipList"/>, and is always written as a whole.</summary>
internal static class SkipFile
{
    /// <summary>JSON needs up to six bytes for a character.</summary>
    private const int MaxBytes = 8 * SkipList.MaxBytes;

    /// <summary>Reads the skips. Empty if the file is missing, a link or too large. Leaves out damaged lines.</summary>
    public static IReadOnlyList<TrialSkip> Read(string path)
    {
        if (new FileInfo(path) is not { Exists: true, LinkTarget: null, Length: > 0 and <= MaxBytes })
        {
            return [];
        }

        return SkipList.Merge([], File.ReadLines(path).Select(Parse).OfType<TrialSkip>());
    }

    /// <param name="claim">The right to write into the sweep's folder. Null to write without a check.</param>
    public static void Write(string path, IEnumerable<TrialSkip> skips, SweepClaim? claim) =>
        claim.Write(path, pinned =>
        {
            Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
            AtomicFile.Write(pinned, string.Concat(skips.Select(skip => $"{ResultsJson.Write(skip)}\n")));
        });

    private static TrialSkip? Parse(string line)
    {
        try
        {
            return ResultsJson.Read<TrialSkip>(line);
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }
}
