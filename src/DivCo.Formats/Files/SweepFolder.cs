using System.Text;
using System.Text.RegularExpressions;
using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>
/// The part of the <see cref="ResultsLayout"/> that belongs to one sweep. Its spec.yaml has the complete spec, and shows that the folder
/// belongs to a sweep.
/// </summary>
public sealed partial record SweepFolder(string Root)
{
    /// <summary>The sweep's id, which is the name of its folder.</summary>
    public string Id => Path.GetFileName(Root);

    public ResultsLayout Results => new(Path.GetDirectoryName(Root) ?? Root);

    public string SpecPath => Path.Combine(Root, "spec.yaml");

    /// <summary>File with the identity that the folder shares with the sweep's record, see <see cref="SweepClaim"/>.</summary>
    public string IdentityPath => Path.Combine(Root, "identity");

    /// <summary>File with a copy of the sweep's record.</summary>
    public string Decisions => Path.Combine(Root, "decisions.jsonl");

    /// <summary>File with what the sweep's first call has observed of its code and data.</summary>
    public string Call => Path.Combine(Root, "call.json");

    /// <summary>File with the sweep as the API returns it.</summary>
    public string Summary => Path.Combine(Root, "sweep.json");

    /// <summary>The files and environment variables that the sweep's Python steps have read.</summary>
    public string Reads => Path.Combine(Root, "reads.json");

    public string TrialTable => Path.Combine(Root, "trials.csv");

    public string History => Path.Combine(Root, "history.parquet");

    public string OptunaJournal => Path.Combine(Root, "optuna.log");

    /// <summary>File that says where the sweep's images are.</summary>
    public string DatasetPlaces => GetDatasetFile("places");

    /// <summary>Folder with the checkpoint from which the sweep's trials start. The checkpoint is named after their <c>origin</c>.</summary>
    public string Sources => Path.Combine(Root, "sources");

    /// <summary>True if a deletion has begun, but hasn't ended.</summary>
    public bool IsBeingDeleted => File.Exists(Marker);

    /// <summary>True if the folder exists, or if the results have had a sweep with this id.</summary>
    public bool WasUsed => Path.Exists(Root) || File.Exists(KnownMark);

    /// <summary>The new name of spec.yaml during a deletion. Renaming works even if the disk is full.</summary>
    private string Marker => SpecPath + ".deleting";

    private string Trials => Path.Combine(Root, "trials");

    /// <summary>File outside of the folder that says that the results have had a sweep with this id.</summary>
    private string KnownMark => Path.Combine(Results.KnownSweeps, Id);

    /// <summary>Returns the folder of the sweep that has a checkpoint. For a checkpoint that was copied elsewhere, it's a folder without a sweep.</summary>
    public static SweepFolder Containing(string checkpoint)
    {
        var depth = new SweepFolder("").GetTrial(0).GetCheckpoint("name").Split('/').Length;
        var upwards = string.Join('/', Enumerable.Repeat("..", depth));
        return new SweepFolder(Path.GetFullPath(upwards, Path.GetFullPath(checkpoint)));
    }

    public TrialFolders GetTrial(int index) => new(Path.Combine(Trials, $"{index}"));

    /// <summary>Returns the folder of a trial's event files for TensorBoard.</summary>
    public string GetEvents(int trial) => Path.Combine(Root, "tensorboard", $"{trial}");

    /// <summary>Returns one of the small files that describe the sweep's data.</summary>
    public string GetDatasetFile(string name) => Path.Combine(Root, "datasets", $"{name}.json");

    public string GetSource(string origin) => Path.Combine(Sources, origin);

    /// <summary>Returns the path of the sweep's own link to an upload.</summary>
    /// <inheritdoc cref="FolderBounds.Resolve" path="/exception"/>
    public string GetUpload(string name) => Resolve(Path.Combine(ResultsLayout.UploadsName, name));

    /// <summary>Returns the path from which to read an upload. The results lack it if this folder was copied alone.</summary>
    public string LocateUpload(string name) =>
        !File.Exists(Results.GetUpload(name)) && File.Exists(GetUpload(name))
            ? GetUpload(name)
            : Results.GetUpload(name);

    /// <summary>Checks a path before it's used. The folder may be a stranger's, and have links.</summary>
    /// <inheritdoc cref="FolderBounds.Resolve"/>
    public string Resolve(string path) => FolderBounds.Resolve(Root, path);

    /// <summary>Checks a path, and everything below it that divco would use. A user's own links under other names do no harm.</summary>
    /// <inheritdoc cref="FolderBounds.Resolve" path="/exception"/>
    public void CheckLinks(string path)
    {
        Queue<string> next = new([Resolve(path)]);
        while (next.TryDequeue(out var folder))
        {
            foreach (var entry in ListInfos(folder))
            {
                var relative = Path.GetRelativePath(Root, entry.FullName);
                if (FolderBounds.IsIrregular(entry.FullName) && Deletion.IsOfSweep(relative))
                {
                    Resolve(relative); // throws the error that names it
                }
                else if (entry is DirectoryInfo && IsResult(relative))
                {
                    next.Enqueue(entry.FullName);
                }
            }
        }

        static FileSystemInfo[] ListInfos(string folder)
        {
            try
            {
                return new DirectoryInfo(folder).GetFileSystemInfos();
            }
            catch (DirectoryNotFoundException)
            {
                return []; // it's a file, or a running sweep has just deleted it
            }
        }
    }

    /// <summary>Lists the indices of the trials that have a folder, in any order.</summary>
    public IEnumerable<int> ListTrials() =>
        from path in ListEntries(Trials)
        let index = int.TryParse(Path.GetFileName(path), out var number) ? number : -1
        where index >= 0
        select index;

    /// <summary>
    /// Reads which sweep the folder has. If the folder is missing, a file beside it tells the causes apart: removing the
    /// folder leaves that file, while a volume that isn't mounted hides both.
    /// </summary>
    public FolderContent Inspect()
    {
        var content = new FolderContent(Root, Identity: null, HasSpec: false);
        try
        {
            content = content with { Identity = ReadIdentity(), HasSpec = File.Exists(SpecPath) };
            var isLink = new FileInfo(Root).LinkTarget is not null;
            if (Directory.Exists(Root) || (File.Exists(KnownMark) && !isLink))
            {
                return content;
            }

            return content with
            {
                Doubt =
                    $"{Root} is missing, probably because its volume isn't mounted; mount it, or if the sweep is gone for good, create this folder empty",
            };
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return content with { Doubt = $"{Root} can't be read: {e.Message}" };
        }
    }

    /// <summary>Gives the folder to the record with this identity. Whoever wrote into it before must stop.</summary>
    public void WriteIdentity(string identity)
    {
        MarkKnown();
        AtomicFile.Write(IdentityPath, identity + "\n");
    }

    /// <summary>Notes in the results that they have this sweep, see <see cref="Inspect"/>.</summary>
    public void MarkKnown()
    {
        if (!File.Exists(KnownMark))
        {
            DurableFolder.Create(Results.KnownSweeps);
            AtomicFile.Write(KnownMark, "");
        }
    }

    /// <summary>
    /// Returns why a new sweep can't use this folder. Null if the folder is missing or empty, or has a sweep with the same spec. The
    /// cluster may not know that sweep, because its records were lost or belong to another cluster.
    /// </summary>
    public string? FindRefusal(SweepSpec spec)
    {
        if (File.Exists(SpecPath))
        {
            var stored = ReadSpec();
            return SweepDocument.Matches(stored, spec)
                ? null
                : $"{Root} has a sweep with another spec ({SpecPath}): {SweepDocument.DescribeDifference(stored, spec)}";
        }

        var isTaken =
            File.Exists(Root) || ListEntries(Root).Select(AtomicFile.GetFinalPath).Except([SpecPath, Sources]).Any();
        return isTaken ? $"{Root} exists and has files that don't belong to a sweep" : null;
    }

    /// <summary>Returns true if a path in a sweep's folder is one that divco writes, and not a temporary one. It can't lead out of the folder.</summary>
    public static bool IsResult(string relativePath) =>
        Deletion.IsOfSweep(relativePath) && !Temporary().IsMatch(relativePath);

    /// <summary>Returns true if a path in a sweep's folder is a trial's log.</summary>
    public static bool IsLog(string relativePath) => relativePath.Split('/') is ["trials", _, "logs", _];

    /// <summary>Returns true if a path in a sweep's folder belongs to a write or a deletion that hasn't ended.</summary>
    public static bool IsUnfinished(string relativePath) => Deletion.IsOfSweep(relativePath) && !IsResult(relativePath);

    /// <summary>Returns <c>trial.origin</c> of the sweep in this folder. Null if there is no sweep, or if it starts at step 0.</summary>
    public string? ReadOrigin() =>
        File.Exists(SpecPath)
            ? SweepDocument.ListFields(ReadSpec()).GetValueOrDefault("spec.trial.origin")?.Trim('"')
            : null;

    public void WriteSpec(SweepSpec spec)
    {
        DurableFolder.Create(Root);
        AtomicFile.Write(SpecPath, SweepDocument.Write(spec));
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
        Deletion.Delete(new SweepEntry(Root, Summary));
        DeleteEntries(ListEntries(Root));
    }

    /// <summary>Removes the folder, unless it has files that divco didn't write.</summary>
    /// <returns>The paths of those files, which stay.</returns>
    public IReadOnlyList<string> EndDeletion()
    {
        Deletion.Delete(new SweepEntry(Root, Marker));
        var kept = DeleteEntries(ListEntries(Root));
        if (kept.Count == 0)
        {
            Deletion.Delete(new SweepEntry(Root, Root));
        }

        return kept;
    }

    [GeneratedRegex(@"(\A|/)\.|\p{Cc}|\.(next|deleting)\z")]
    private static partial Regex Temporary();

    /// <summary>
    /// Returns true if a user has deleted a trial or its checkpoints. A file in the trial's folder says so, because the deletion needs no server,
    /// and must hold even if the sweep's record is lost.
    /// </summary>
    public bool IsDeleted(int trial) => File.Exists(GetTrial(trial).DeletedMark);

    /// <summary>Deletes the results of trials that have ended. If it's interrupted, the same request finishes the work.</summary>
    public DeleteTrialsResponse DeleteTrials(DeleteTrialsRequest request)
    {
        var response = new DeleteTrialsResponse();
        foreach (var trial in request.Trials)
        {
            var folders = GetTrial(trial);
            var folder = folders.Root;
            var mark = Resolve(folders.DeletedMark);
            List<string> entries = request.OnlyCheckpoints
                ? [folders.Checkpoints]
                : [.. ListEntries(folder).Except([folders.DeletedMark]), GetEvents(trial)];
            response.Bytes += entries.Sum(CountBytes);
            if (!request.DryRun)
            {
                Directory.CreateDirectory(folder);
                File.WriteAllBytes(mark, []);
                response.KeptFiles.AddRange(DeleteEntries(entries).Take(100 - response.KeptFiles.Count));
            }
        }

        return response;
    }

    private string? ReadIdentity()
    {
        try
        {
            using var file = File.OpenHandle(Resolve(IdentityPath), share: FileShare.ReadWrite | FileShare.Delete);
            Span<byte> bytes = stackalloc byte[64];
            var length = RandomAccess.Read(file, bytes, fileOffset: 0);
            return Encoding.ASCII.GetString(bytes[..length]).Trim();
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }

    private string ReadSpec()
    {
        var file = new FileInfo(Resolve(SpecPath));
        return file.Length <= SweepLimits.MaxBytes
            ? File.ReadAllText(file.FullName)
            : throw new IOException($"{SpecPath} is damaged: it has more than {SweepLimits.MaxBytes} bytes");
    }

    private static string[] ListEntries(string folder) =>
        Directory.Exists(folder) ? Directory.GetFileSystemEntries(folder) : [];

    /// <summary>Returns the size of the files that <see cref="DeleteEntries"/> would delete.</summary>
    private long CountBytes(string entry) =>
        entry switch
        {
            _ when !Deletion.DecideOnDisk(new SweepEntry(Root, entry)).IsAllowed => 0,
            _ when Deletion.IsRealFolder(entry) => ListEntries(entry).Sum(CountBytes),
            _ => new FileInfo(entry) is { Exists: true } file ? file.Length : 0,
        };

    /// <returns>The entries that stay.</returns>
    private List<string> DeleteEntries(IEnumerable<string> entries)
    {
        List<string> kept = [];
        foreach (var entry in entries)
        {
            var request = new SweepEntry(Root, entry);
            if (entry == Marker || !Deletion.DecideOnDisk(request).IsAllowed)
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
