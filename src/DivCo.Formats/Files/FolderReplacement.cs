namespace DivCo.Formats;

/// <summary>
/// The change of a sweep's folder for one that continues it. The old folder only gets another name, so nothing in it is copied, lost or changed later.
/// That takes two renames, because NFS can't exchange two folders. If a crash comes between them, <see cref="CompleteAll"/> makes the second one.
/// </summary>
public static class FolderReplacement
{
    private const string Prefix = ".next-";

    /// <summary>Returns the first folder for an earlier state of a sweep that was never used. So such an id never means two results.</summary>
    public static SweepFolder ChooseSnapshot(SweepFolder sweep) =>
        Enumerable
            .InfiniteSequence(1, 1)
            .Select(number => sweep.Results.GetSweep(SweepId.CreateForSnapshot(sweep.Id, number)))
            .First(folder => !folder.WasUsed);

    /// <summary>Returns a hidden folder, in which a sweep's next state can be written. Nobody reads it, and its writer deletes it after an error.</summary>
    public static SweepFolder CreateDraft(SweepFolder sweep) => sweep.Results.GetSweep($".writing-{Guid.NewGuid():N}");

    /// <summary>Renames a sweep's folder to that of its snapshot, and gives a complete draft its place.</summary>
    /// <exception cref="IOException">The file system reported an error; it's safe to retry.</exception>
    public static void Replace(SweepFolder sweep, SweepFolder draft, SweepFolder snapshot)
    {
        // An earlier attempt that has ended before the sweep's folder moved has no work of its own.
        var next = sweep.Results.GetSweep($"{Prefix}{sweep.Id}.{snapshot.Id}").Root;
        if (Directory.Exists(next))
        {
            var abandoned = CreateDraft(sweep).Root;
            Move(next, abandoned);
            Deletion.Delete(new WorkingFolder(abandoned));
        }

        Move(draft.Root, next);
        Move(sweep.Root, snapshot.Root);
        Complete(next, sweep, snapshot);
    }

    /// <summary>Completes the replacements that a crash has interrupted. A reader who may not write finds only their snapshots.</summary>
    public static void CompleteAll(ResultsLayout results)
    {
        try
        {
            foreach (var next in Directory.GetDirectories(results.Root, $"{Prefix}*"))
            {
                var ids = Path.GetFileName(next)[Prefix.Length..].Split('.');
                if (ids is [var sweep, var snapshot] && ids.All(SweepId.IsValid))
                {
                    Complete(next, results.GetSweep(sweep), results.GetSweep(snapshot));
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The results don't exist yet, or can't be written. Whoever needs to write them reports that.
        }
    }

    /// <summary>Gives a sweep its next folder if the old one has become the snapshot, and not if a user has deleted it.</summary>
    private static void Complete(string next, SweepFolder sweep, SweepFolder snapshot)
    {
        try
        {
            if (Deletion.IsRealFolder(next) && !Path.Exists(sweep.Root) && Directory.Exists(snapshot.Root))
            {
                Move(next, sweep.Root);
                snapshot.MarkKnown();
            }
        }
        catch (IOException) when (!Directory.Exists(next) && Directory.Exists(sweep.Root))
        {
            // Another process was faster.
        }
    }

    private static void Move(string folder, string name)
    {
        Directory.Move(folder, name);
        DurableFolder.Flush(Path.GetDirectoryName(name)!);
    }
}
