using System.Text.RegularExpressions;
using DivCo.Protocol.V1;

namespace DivCo.Protocol;

/// <summary>The folder of one sweep in the results. Its spec.yaml has the complete spec, and shows that the folder belongs to a sweep.</summary>
public sealed partial class SweepFolder(string path)
{
    public const string SpecName = "spec.yaml";

    private const string Next = ".next";

    public string SpecPath => Path.Combine(path, SpecName);

    /// <summary>Folder of the checkpoints from which the sweep's trials start. Each is named after the <c>origin</c> of these trials.</summary>
    public string Sources => Path.Combine(path, "sources");

    /// <summary>True if a deletion has begun, but hasn't ended.</summary>
    public bool IsBeingDeleted => File.Exists(Marker);

    /// <summary>The new name of spec.yaml during a deletion. Renaming works even if the disk is full.</summary>
    private string Marker => SpecPath + ".deleting";

    /// <summary>
    /// Returns why a new sweep can't use this folder. Null if the folder is missing or empty, or has a sweep with the same spec. The
    /// cluster may not know that sweep, because its records were lost or belong to another cluster.
    /// </summary>
    public string? FindRefusal(SweepSpec spec)
    {
        if (File.Exists(SpecPath))
        {
            var stored = File.ReadAllText(SpecPath);
            return stored == SweepDocument.Write(spec)
                ? null
                : $"{path} has a sweep with another spec ({SpecPath}): {SweepDocument.DescribeDifference(stored, spec)}";
        }

        var isTaken =
            File.Exists(path)
            || (
                Directory.Exists(path)
                && Directory.EnumerateFileSystemEntries(path).Except([SpecPath + Next, Sources]).Any()
            );
        return isTaken ? $"{path} exists and has files that don't belong to a sweep" : null;
    }

    /// <summary>Returns true if a path in a sweep's folder is one that divco writes, and not a temporary one. It can't lead out of the folder.</summary>
    public static bool IsResult(string relativePath) =>
        Deletion.IsOfSweep(relativePath) && !Temporary().IsMatch(relativePath);

    /// <summary>Lists the paths of all files that <see cref="IsResult"/> accepts. Doesn't follow links.</summary>
    /// <param name="folder">A path in the sweep's folder. Empty for all files.</param>
    public IEnumerable<string> ListResults(string folder = "") =>
        Directory
            .GetFiles(
                Path.Combine(path, folder),
                "*",
                new EnumerationOptions
                {
                    RecurseSubdirectories = true,
                    IgnoreInaccessible = false,
                    AttributesToSkip = FileAttributes.ReparsePoint,
                }
            )
            .Where(file => IsResult(Path.GetRelativePath(path, file)))
            .Order(StringComparer.Ordinal);

    /// <summary>Returns <c>trial.origin</c> of the sweep in this folder. Null if there is no sweep, or if it starts at step 0.</summary>
    public string? ReadOrigin() =>
        File.Exists(SpecPath)
            ? SweepDocument.ListFields(File.ReadAllText(SpecPath)).GetValueOrDefault("spec.trial.origin")?.Trim('"')
            : null;

    public async Task WriteSpec(SweepSpec spec)
    {
        Directory.CreateDirectory(path);
        await File.WriteAllTextAsync(SpecPath + Next, SweepDocument.Write(spec));
        File.Move(SpecPath + Next, SpecPath, overwrite: true);
    }

    /// <summary>
    /// Deletes the sweep's results. From the first step on, <see cref="IsBeingDeleted"/> is true, so that
    /// whoever finds the folder after a crash can finish the work. Call <see cref="EndDeletion"/> afterwards.
    /// </summary>
    public void BeginDeletion()
    {
        if (File.Exists(SpecPath))
        {
            File.Move(SpecPath, Marker, overwrite: true);
        }

        // Readers without a server rely on the summary, so it must go before the checkpoints that it lists.
        Deletion.Delete(new SweepEntry(path, Path.Combine(path, "sweep.json")));
        DeleteEntries(ListEntries(path));
    }

    /// <summary>Removes the folder, unless it has files that divco didn't write.</summary>
    /// <returns>The paths of those files, which stay.</returns>
    public IReadOnlyList<string> EndDeletion()
    {
        Deletion.Delete(new SweepEntry(path, Marker));
        var kept = DeleteEntries(ListEntries(path));
        if (kept.Count == 0)
        {
            Deletion.Delete(new SweepEntry(path, path));
        }

        return kept;
    }

    [GeneratedRegex(@"(\A|/)\.|\p{Cc}|\.(next|tmp|deleting|[0-9a-f]{32})\z")]
    private static partial Regex Temporary();

    /// <summary>
    /// Returns true if a user has deleted a trial or its checkpoints. A file in the trial's folder says so, because the deletion needs no server,
    /// and must hold even if the sweep's record is lost.
    /// </summary>
    public bool IsDeleted(int trial) => File.Exists(GetTrialMarker(trial));

    /// <summary>Deletes the results of trials that have ended. If it's interrupted, the same request finishes the work.</summary>
    public DeleteTrialsResponse DeleteTrials(DeleteTrialsRequest request)
    {
        var response = new DeleteTrialsResponse();
        foreach (var trial in request.Trials)
        {
            var folder = Path.GetDirectoryName(GetTrialMarker(trial))!;
            var replaced = ListEntries(folder)
                .Where(entry => Path.GetFileName(entry).StartsWith("replaced-e", StringComparison.Ordinal));
            List<string> entries = request.OnlyCheckpoints
                ?
                [
                    .. replaced
                        .Append(folder)
                        .Where(Deletion.IsRealFolder)
                        .Select(one => Path.Combine(one, "checkpoints")),
                ]
                :
                [
                    .. ListEntries(folder).Where(_ => Deletion.IsRealFolder(folder)).Except([GetTrialMarker(trial)]),
                    Path.Combine(path, "tensorboard", $"{trial}"),
                ];
            response.Bytes += entries.Sum(CountBytes);
            if (!request.DryRun)
            {
                Directory.CreateDirectory(folder);
                File.WriteAllBytes(GetTrialMarker(trial), []);
                response.KeptFiles.AddRange(DeleteEntries(entries).Take(100 - response.KeptFiles.Count));
            }
        }

        return response;
    }

    private static string[] ListEntries(string folder) =>
        Directory.Exists(folder) ? Directory.GetFileSystemEntries(folder) : [];

    private string GetTrialMarker(int trial) => Path.Combine(path, "trials", $"{trial}", "deleted");

    /// <summary>Returns the size of the files that <see cref="DeleteEntries"/> would delete.</summary>
    private long CountBytes(string entry) =>
        entry switch
        {
            _ when !Deletion.Decide(new SweepEntry(path, entry)).IsAllowed => 0,
            _ when Deletion.IsRealFolder(entry) => ListEntries(entry).Sum(CountBytes),
            _ => new FileInfo(entry) is { Exists: true } file ? file.Length : 0,
        };

    /// <returns>The entries that stay.</returns>
    private List<string> DeleteEntries(IEnumerable<string> entries)
    {
        List<string> kept = [];
        foreach (var entry in entries)
        {
            var request = new SweepEntry(path, entry);
            if (entry == Marker || !Deletion.Decide(request).IsAllowed)
            {
                kept.Add(entry);
            }
            else if (Deletion.IsRealFolder(entry) && DeleteEntries(ListEntries(entry)) is { Count: > 0 } inside)
            {
                kept.AddRange(inside);
            }
            else
            {
                Deletion.Delete(request);
            }
        }

        return kept;
    }
}
