using DivCo.Api.V1;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Results;

/// <summary>
/// The files of a sweep that a download sends. The sweep may be running, and the link may be slow. So a trial's checkpoints are listed only when
/// their turn comes, and are opened together: an open file can still be read after the sweep has dropped it. All other files are listed at the
/// start. Otherwise, a sweep that writes pictures faster than the link carries them would make the download ever longer.
/// </summary>
internal sealed class SweepDownload(SweepFolder sweep)
{
    /// <summary>Number of checkpoints that are open at once. If a trial has more, the newest come first.</summary>
    private const int MaxOpen = 32;

    /// <summary>How often a folder is listed if the sweep keeps dropping checkpoints before they are open.</summary>
    private const int MaxListings = 10;

    private const string Removed = "was removed during the download";
    private const string OnlyForTeam = "only its submitter, their team and operators get";

    /// <summary>True to leave out all uploads and the stored configs. Submitters can train on the uploaded images anyway.</summary>
    public bool IsForViewer { get; init; }

    /// <summary>True to leave out the logs, the code and the stored configs.</summary>
    public bool IsForOutsider { get; init; }

    /// <summary>Lists the files in a folder and below it.</summary>
    /// <param name="folder">A path in the sweep's folder. Empty for the whole sweep.</param>
    /// <exception cref="OutsideFolderException">The path has a link.</exception>
    public IEnumerable<DownloadItem> ListResults(string folder)
    {
        var path = folder == "" ? sweep.Root : sweep.Resolve(folder);
        if (path == sweep.Reads)
        {
            return SendFile(path);
        }

        if (new TrialFolders(Path.GetDirectoryName(path)!) is var trial && path == trial.AllLedgers)
        {
            return SendLedgers(trial);
        }

        return HasCheckpoints(Path.GetDirectoryName(path)!) ? SendCheckpoints(() => [path]) : SendFolder(path);
    }

    /// <summary>Names the checkpoints that a trial should have, but that aren't on disk.</summary>
    /// <param name="listKept">Returns the names of the checkpoints that the sweep keeps for the trial now.</param>
    public async Task<IEnumerable<DownloadItem>> FindLost(int trial, Func<Task<IEnumerable<string>>> listKept)
    {
        var folders = sweep.GetTrial(trial);
        var gone = (await listKept()).Where(name => !Path.Exists(folders.GetCheckpoint(name))).ToList();

        // The sweep drops a checkpoint before it deletes it. So one that it still keeps is really lost.
        var lost = gone.Count == 0 ? [] : gone.Intersect(await listKept());
        return lost.Select(name => Lose(folders.GetCheckpoint(name), "is missing on the cluster"));
    }

    /// <summary>Lists uploads, and the packs of the lists among them.</summary>
    public IEnumerable<DownloadItem> ListUploads(IEnumerable<string> names)
    {
        HashSet<string> seen = [];
        Queue<string> next = new(names);
        while (next.TryDequeue(out var name))
        {
            var path = sweep.LocateUpload(name);
            if (!seen.Add(name))
            {
                continue;
            }

            if (IsForViewer)
            {
                yield return LeaveOut(path, "is an upload, which viewers don't get");
                continue;
            }

            if (IsForOutsider && Path.GetExtension(name) == UploadFields.BundleEnding)
            {
                yield return LeaveOut(path, $"has the sweep's code, which {OnlyForTeam}");
                continue;
            }

            using var file = UploadContent.IsIntact(path) ? TryOpen(path) : null;
            if (file is null)
            {
                yield return Lose(
                    path,
                    "is missing or damaged on the cluster; to replace it, submit the sweep file again with the same --id"
                );
                continue;
            }

            foreach (var pack in UploadContent.ListPacks(path))
            {
                next.Enqueue(pack);
            }

            var item = Send(file, Path.GetFileNameWithoutExtension(name), file.Length);
            item.Header.File = GetName(sweep.Results.GetUpload(name));
            yield return item;
        }
    }

    /// <summary>Opens a file that other processes can still delete or extend. Null if it's missing.</summary>
    private static FileStream? TryOpen(string path)
    {
        try
        {
            return File.Open(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }

    /// <summary>Lists the entries of a folder by name. Null if the folder is missing.</summary>
    private static string[]? TryList(string folder)
    {
        try
        {
            return [.. Directory.GetFileSystemEntries(folder).Order(StringComparer.Ordinal)];
        }
        catch (DirectoryNotFoundException)
        {
            return null;
        }
    }

    private static (uint Epoch, int Step) GetAge(string checkpoint) =>
        CheckpointName.TryParse(Path.GetFileName(checkpoint), out var step, out var epoch) ? (epoch, step) : default;

    private bool HasCheckpoints(string folder) =>
        folder == sweep.Sources
        || (
            folder.StartsWith($"{sweep.Root}/", StringComparison.Ordinal)
            && folder == new TrialFolders(Path.GetDirectoryName(folder)!).Checkpoints
        );

    private IEnumerable<DownloadItem> SendFolder(string folder)
    {
        if (TryList(folder) is not { } entries)
        {
            return [LeaveOut(folder, Removed)];
        }

        if (HasCheckpoints(folder))
        {
            return SendCheckpointsIn(folder).Concat(NameOthers(entries));
        }

        var parts = entries
            .Where(IsSent)
            .Select(one => Directory.Exists(one) ? SendFolder(one) : SendFile(one))
            .ToList();

        // A trial may write its first checkpoint before its turn comes.
        var checkpoints = new TrialFolders(folder).Checkpoints;
        if (IsSent(checkpoints) && !entries.Contains(checkpoints))
        {
            parts.Insert(0, SendCheckpointsIn(checkpoints));
        }

        return parts.SelectMany(part => part).Concat(NameOthers(entries));
    }

    private IEnumerable<DownloadItem> SendCheckpointsIn(string folder) =>
        SendCheckpoints(() => [.. (TryList(folder) ?? []).Where(IsSent).OrderByDescending(GetAge)]);

    private IEnumerable<DownloadItem> SendLedgers(TrialFolders trial)
    {
        foreach (var item in trial.ListLedgers().Where(IsSent).SelectMany(SendFile))
        {
            item.Header.File = GetName(Path.Combine(trial.AllLedgers, Path.GetFileName(item.Header.File)));
            yield return item;
        }
    }

    private IEnumerable<DownloadItem> SendFile(string path)
    {
        if (IsForOutsider && (path == sweep.Reads || SweepFolder.IsLog(Path.GetRelativePath(sweep.Root, path))))
        {
            yield return LeaveOut(path, $"is a log or has configs, which {OnlyForTeam}");
            yield break;
        }

        if (path == sweep.Reads && IsForViewer)
        {
            yield return LeaveOut(path, "has the loop's configs, which viewers don't get");
            yield break;
        }

        using var file = TryOpen(path);
        yield return file is null ? LeaveOut(path, Removed) : Hash(file);
    }

    /// <param name="list">Lists the folders of the checkpoints that exist now, the newest first.</param>
    private IEnumerable<DownloadItem> SendCheckpoints(Func<string[]> list)
    {
        List<OpenCheckpoint> open = [];
        try
        {
            var folders = list();
            Open(folders.Take(MaxOpen));
            for (var listings = 1; listings < MaxListings && open.Exists(one => one.IsGone); listings++)
            {
                folders = list();
                Open(folders.Take(MaxOpen));
            }

            for (var done = 0; done < folders.Length; done += MaxOpen)
            {
                foreach (var item in open.SelectMany(SendCheckpoint))
                {
                    yield return item;
                }

                Open(folders.Skip(done + MaxOpen).Take(MaxOpen));
            }
        }
        finally
        {
            Open([]);
        }

        void Open(IEnumerable<string> folders)
        {
            open.ForEach(one => one.Files.ForEach(file => file.Dispose()));
            open.Clear();
            open.AddRange(folders.Select(OpenFiles));
        }
    }

    private OpenCheckpoint OpenFiles(string folder)
    {
        var entries = TryList(folder) ?? [];
        List<FileStream> files = [.. entries.Where(IsSent).Where(File.Exists).Select(TryOpen).OfType<FileStream>()];

        // A deletion first renames the folder. So if that still exists, no file is missing because of a deletion.
        return new OpenCheckpoint(folder, entries, files, IsGone: !Directory.Exists(folder));
    }

    /// <summary>Sends all files of a checkpoint if they match its manifest, and otherwise none.</summary>
    private IEnumerable<DownloadItem> SendCheckpoint(OpenCheckpoint checkpoint)
    {
        if (checkpoint.IsGone)
        {
            return [LeaveOut(checkpoint.Folder, Removed)];
        }

        var items = checkpoint.Files.ConvertAll(Hash);
        var fault = CheckpointFolder.FindFault(
            checkpoint.Files.Find(file => Path.GetFileName(file.Name) == CheckpointFolder.ManifestFile),
            items.ToDictionary(item => Path.GetFileName(item.Header.File), item => item.Header.Sha256),
            isKept: Path.GetDirectoryName(checkpoint.Folder) == sweep.Sources
        );
        return fault is null
            ? items.Concat(NameOthers(checkpoint.Entries))
            : [Lose(checkpoint.Folder, $"is damaged on the cluster: {fault}")];
    }

    private bool IsSent(string entry) =>
        SweepFolder.IsResult(Path.GetRelativePath(sweep.Root, entry)) && !FolderBounds.IsIrregular(entry);

    /// <summary>Names the entries that aren't sent, except those of unfinished writes and deletions.</summary>
    private IEnumerable<DownloadItem> NameOthers(IEnumerable<string> entries) =>
        from entry in entries
        let relative = Path.GetRelativePath(sweep.Root, entry)
        where !IsSent(entry) && !SweepFolder.IsUnfinished(relative)
        select SweepFolder.IsResult(relative)
            ? Lose(entry, "is a link on the cluster, and divco follows no links in a sweep's folder")
            : LeaveOut(entry, "wasn't written by divco");

    private DownloadItem Hash(FileStream file)
    {
        var sha256 = UploadContent.ComputeHash(file, file.Name);
        return Send(file, sha256, size: file.Position); // a log may have grown since
    }

    private DownloadItem Send(FileStream file, string sha256, long size) =>
        new(
            new FileChunk
            {
                File = GetName(file.Name),
                Sha256 = sha256,
                Size = (ulong)size,
            },
            file
        );

    private DownloadItem LeaveOut(string path, string reason) =>
        new(new FileChunk { File = GetName(path), LeftOut = reason });

    private DownloadItem Lose(string path, string reason) =>
        new(
            new FileChunk
            {
                File = GetName(path),
                LeftOut = reason,
                Lost = true,
            }
        );

    private string GetName(string path) => Path.GetRelativePath(sweep.Results.Root, path);

    private sealed record OpenCheckpoint(string Folder, string[] Entries, List<FileStream> Files, bool IsGone);
}
