using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// A folder that is being written or deleted, under a temporary name that no reader looks for. The process that works on the folder locks a file
/// beside it. So other processes can distinguish folders in use from leftovers of killed processes.
/// </summary>
internal sealed class UnfinishedFolder : IDisposable
{
    private const string WritingPrefix = ".writing-";
    private const string LockSuffix = ".lock";

    private readonly FileStream _alive;

    private UnfinishedFolder(string path, FileStream alive)
    {
        Path = path;
        _alive = alive;
    }

    /// <summary>Temporary path to write to.</summary>
    public string Path { get; }

    /// <summary>Creates an empty folder in <paramref name="root"/> that will later be renamed to <paramref name="name"/>.</summary>
    public static UnfinishedFolder Create(string root, string name)
    {
        string path = System.IO.Path.Combine(root, $"{WritingPrefix}{name}-{Guid.NewGuid():N}");
        FileStream alive = DurableFiles.Create(path + LockSuffix, FileOptions.DeleteOnClose);
        try
        {
            Directory.CreateDirectory(path);
            return new UnfinishedFolder(path, alive);
        }
        catch
        {
            alive.Dispose();
            throw;
        }
    }

    /// <summary>Returns true if <paramref name="root"/> has a folder that was created to become <paramref name="name"/>.</summary>
    public static bool Exists(string root, string name) =>
        Directory.Exists(root) && Directory.EnumerateDirectories(root, $"{WritingPrefix}{name}-*").Any();

    /// <summary>Renames the folder to its final name. Returns false if that name exists.</summary>
    public bool TryPublish(string final)
    {
        DurableFolder.Flush(Path);
        try
        {
            // Directory.Move fails if the name exists, and rename(2) never replaces a folder that isn't empty.
            Directory.Move(Path, final);
        }
        catch (IOException) when (Directory.Exists(final))
        {
            return false;
        }

        DurableFolder.Flush(System.IO.Path.GetDirectoryName(final)!);
        return true;
    }

    /// <summary>Deletes the folder unless it was published.</summary>
    public void Dispose()
    {
        Remove(Path);
        _alive.Dispose();
    }

    /// <summary>Deletes leftovers of killed processes from <paramref name="root"/>, and nothing else.</summary>
    public static void RemoveAbandoned(string root)
    {
        IEnumerable<string> writing = Directory
            .GetFileSystemEntries(root, WritingPrefix + "*")
            .Select(path => path.EndsWith(LockSuffix, StringComparison.Ordinal) ? path[..^LockSuffix.Length] : path)
            .Distinct();
        foreach (string path in writing)
        {
            RemoveUnlessAlive(path);
        }

        foreach (string path in Directory.GetDirectories(root, Deletion.Prefix + "*"))
        {
            Remove(path);
        }
    }

    private static void RemoveUnlessAlive(string path)
    {
        try
        {
            using var lockFile = new FileStream(
                path + LockSuffix,
                FileMode.OpenOrCreate,
                FileAccess.ReadWrite,
                FileShare.None,
                bufferSize: 0,
                FileOptions.DeleteOnClose
            );
            if (Directory.Exists(path))
            {
                // Rename the folder first. So even if this file system has no locks and the writer is still running, the writer
                // can't publish a partly deleted folder.
                string root = System.IO.Path.GetDirectoryName(path)!;
                string deleting = System.IO.Path.Combine(root, $"{Deletion.Prefix}{Guid.NewGuid():N}");
                Directory.Move(path, deleting);
                Remove(deleting);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The folder's writer holds the lock or has just finished, or this process can't delete files here.
        }
    }

    private static void Remove(string folder)
    {
        try
        {
            Deletion.Delete(new WorkingFolder(folder));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The leftover only takes up space, and the next start tries again.
        }
    }
}
