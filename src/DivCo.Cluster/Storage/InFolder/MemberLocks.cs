using System.Collections.Concurrent;
using System.Globalization;
using DivCo.Formats;

namespace DivCo.Cluster.Storage;

/// <summary>
/// The locks that show which silos are alive. Each live silo has two locked files: one for its name, which only one silo can hold, and one
/// for this process instance. The kernel releases the locks when the process ends, no matter how. A free lock therefore proves that the silo
/// is dead, and a paused silo keeps its locks. A missing file proves nothing, because somebody may have deleted it. A live silo creates its
/// deleted files again.
/// </summary>
internal sealed class MemberLocks(FolderStore store, TimeProvider time)
{
    /// <summary>Time within which a live silo recreates a deleted lock file.</summary>
    private static readonly TimeSpan _restoreTimeout = TimeSpan.FromSeconds(3);

    private readonly string _folder = Path.Combine(store.Root, "members");
    private readonly ConcurrentDictionary<string, long> _missing = [];

    /// <summary>True while a lock file is missing, but a live silo may still recreate it.</summary>
    public bool AreMissing => _missing.Values.Any(IsYoung);

    /// <summary>Locks the silo's files until the result is disposed of or the process dies.</summary>
    /// <exception cref="FolderStoreException">A live silo already has the name, or the folder isn't writable.</exception>
    public MemberLock Acquire(string name, SiloAddress silo)
    {
        var held = new MemberLock(name, silo, []);
        try
        {
            Directory.CreateDirectory(_folder);
            held.Files.Add(LockName(name));
            held.Files.Add(LockLife(name, silo));
            return held;
        }
        catch (Exception reason) when (reason is IOException or UnauthorizedAccessException)
        {
            held.Dispose();
            throw reason as FolderStoreException
                ?? new FolderStoreException(
                    $"Cannot take the lock of silo '{name}' ({silo}) in '{_folder}': {reason.Message}",
                    reason
                );
        }
    }

    /// <summary>Recreates the lock files of this silo if somebody has deleted them.</summary>
    /// <returns>True if a file was missing.</returns>
    public bool Restore(MemberLock held)
    {
        var before = held.Files.Count;
        Directory.CreateDirectory(_folder);
        if (!File.Exists(PathOf(held.Name, held.Silo)))
        {
            held.Files.Add(LockLife(held.Name, held.Silo));
        }

        if (!File.Exists(PathOf(held.Name)))
        {
            held.Files.Add(LockName(held.Name));
        }

        return held.Files.Count > before;
    }

    /// <summary>Returns whether a silo may be alive: a process holds its lock, or its lock file disappeared only a moment ago.</summary>
    public bool MayBeAlive(string name, SiloAddress silo)
    {
        var path = PathOf(name, silo);
        try
        {
            // Share the file with other readers. Otherwise, two processes that check at the same time would mistake each other for the silo.
            using var free = File.OpenHandle(path, FileMode.Open, FileAccess.Read, FileShare.Read);
            return false;
        }
        catch (Exception gone) when (gone is FileNotFoundException or DirectoryNotFoundException)
        {
            return IsYoung(_missing.GetOrAdd(path, _ => time.GetTimestamp()));
        }
        catch (IOException)
        {
            _missing.TryRemove(path, out _);
            return true;
        }
    }

    /// <summary>Deletes the lock file that a killed silo left behind.</summary>
    public void Delete(string name, SiloAddress silo)
    {
        Deletion.Delete(new WorkingFile(PathOf(name, silo)));
        _missing.TryRemove(PathOf(name, silo), out _);
    }

    public static FolderStoreException NameIsTaken(string name, string process = "", Exception? reason = null) =>
        new(
            $"A silo named '{name}' is already running here{process}. Stop that silo first, or choose another name with --name.",
            reason
        );

    /// <summary>
    /// Locks the file that reserves a silo's name. No process may delete this file: a
    /// process that still has the deleted file open would hold a lock that others can't see.
    /// </summary>
    private FileStream LockName(string name)
    {
        var path = PathOf(name);
        var holder = path + ".pid"; // the process id is in a separate file, because a locked file can't be read
        try
        {
            var file = new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, 1);
            File.WriteAllText(holder, Environment.ProcessId.ToString(CultureInfo.InvariantCulture));
            return file;
        }
        catch (IOException reason) when (reason.HResult == Errno.WouldBlock)
        {
            throw NameIsTaken(name, File.Exists(holder) ? $" (process {File.ReadAllText(holder)})" : "", reason);
        }
    }

    private FileStream LockLife(string name, SiloAddress silo) =>
        new(
            PathOf(name, silo),
            FileMode.OpenOrCreate,
            FileAccess.ReadWrite,
            FileShare.None,
            1,
            FileOptions.DeleteOnClose
        );

    private bool IsYoung(long since) => time.GetElapsedTime(since) < _restoreTimeout;

    private string PathOf(string name) => Path.Combine(_folder, $"{RecordKey.ToFileName(name)}.name");

    private string PathOf(string name, SiloAddress silo) =>
        Path.Combine(
            _folder,
            string.Create(
                CultureInfo.InvariantCulture,
                $"{RecordKey.ToFileName(name)}-{silo.Endpoint.Port}-{silo.Generation}.lock"
            )
        );
}

/// <summary>The locks held by a live silo.</summary>
/// <param name="Files">
/// Includes the handles of lock files that somebody has deleted. These handles stay open until the silo ends, because closing such a handle deletes
/// the recreated file at the same path.
/// </param>
internal sealed record MemberLock(string Name, SiloAddress Silo, List<FileStream> Files) : IDisposable
{
    public void Dispose() => Files.ForEach(file => file.Dispose());
}
