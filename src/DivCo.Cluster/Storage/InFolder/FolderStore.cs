using System.Globalization;
using DivCo.Formats;

namespace DivCo.Cluster.Storage;

/// <summary>
/// A compare-and-swap store in one folder. Any number of processes on one machine can use it, and any of them can be killed or paused at any moment.
/// A record is a folder. Each version of the record is a file "record.N" in that folder, which is written once and never changed. The highest N is
/// the current version.
/// </summary>
/// <remarks>
/// To write version N + 1, a process creates a temporary file named after N. It then renames the file with link(2), which fails if the name is taken.
/// On file systems without hard links, the process uses renameat2(2) instead. Cleanup removes the old versions, but first all temporary files that
/// are based on them. So if a writer was paused while other processes wrote, the new name is taken or the writer's temporary file is gone. Either
/// way, the writer can't reuse the number of a removed version. There are no locks, so a paused process doesn't block others.
/// </remarks>
internal sealed class FolderStore : IRecordStore
{
    private const int VersionsKept = 2;
    private const int MaxAttempts = 1000;
    private const string VersionPrefix = "record.";
    private const string TemporarySuffix = ".temp";

    private readonly int _maxRecordBytes;

    /// <param name="path">The records folder, on a local file system.</param>
    /// <param name="maxRecordBytes">Maximum size of a record's value. The default is also the limit of Redis.</param>
    public FolderStore(string path, int maxRecordBytes = 512 << 20)
    {
        if (string.IsNullOrWhiteSpace(path))
        {
            throw new FolderStoreException("The path of the records folder is empty. Set it with --records.");
        }

        Root = Path.GetFullPath(path);
        _maxRecordBytes = maxRecordBytes;
        try
        {
            Directory.CreateDirectory(Root, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        }
        catch (Exception reason) when (reason is IOException or UnauthorizedAccessException)
        {
            throw new FolderStoreException($"Cannot create the records folder '{Root}': {reason.Message}", reason);
        }
    }

    public string Root { get; }

    /// <summary>Reads the newest version of a record.</summary>
    public FolderRecord Read(RecordKey key)
    {
        var folder = Path.Combine(Root, key.RelativePath);
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var version = NewestVersion(folder);
            if (version == 0)
            {
                return FolderRecord.Absent;
            }

            // The file may disappear between listing and opening, if there is a newer version. Then list the files again.
            if (RecordFile.TryRead(VersionPath(folder, version), version, _maxRecordBytes) is { } record)
            {
                return record;
            }
        }

        throw new FolderStoreException(
            $"The record '{folder}' was changed by other processes during each of {MaxAttempts} attempts to read it."
        );
    }

    /// <summary>
    /// Writes version <paramref name="expected"/> + 1 if <paramref name="expected"/> is the current version. For a record that was never
    /// written, <paramref name="expected"/> is 0. Returns true once the new version is durable. Returns false and changes nothing if another
    /// process wrote first.
    /// </summary>
    /// <param name="value">The new value. Null to delete the record; its versions then begin again.</param>
    /// <param name="keepsOld">True to keep older versions until <see cref="RemoveVersions"/> is called.</param>
    public bool TryWrite(RecordKey key, long expected, byte[]? value, bool keepsOld = false)
    {
        if (value?.Length > _maxRecordBytes)
        {
            throw new FolderStoreException(
                $"The value of record '{key}' has {value.Length} bytes, but at most {_maxRecordBytes} are allowed."
            );
        }

        var folder = Path.Combine(Root, key.RelativePath);
        DurableFolder.Create(folder);
        var temporary = Path.Combine(folder, $"{expected}.{Guid.NewGuid():N}{TemporarySuffix}");
        try
        {
            RecordFile.Write(temporary, expected + 1, value);

            // Check the base version only after creating the temporary file. Otherwise,
            // another writer could replace and remove the base version unnoticed.
            if (NewestVersion(folder) != expected || !Libc.TryRename(temporary, VersionPath(folder, expected + 1)))
            {
                return false;
            }

            DurableFolder.Flush(folder);
        }
        finally
        {
            Deletion.Delete(new WorkingFile(temporary));
        }

        if (value is null)
        {
            Remove(key);
        }
        else if (!keepsOld)
        {
            Collect(folder, VersionsKept);
        }

        return true;
    }

    Task<FolderRecord> IRecordStore.Read(RecordKey key) => Task.Run(() => Read(key));

    Task<bool> IRecordStore.TryWrite(RecordKey key, long expected, byte[]? value) =>
        Task.Run(() => TryWrite(key, expected, value));

    /// <summary>Returns the numbers of a record's versions above <paramref name="after"/>, in ascending order.</summary>
    public IReadOnlyList<long> VersionsAfter(RecordKey key, long after) =>
        [.. Versions(Path.Combine(Root, key.RelativePath)).Where(version => version > after).Order()];

    /// <summary>Reads one version of a record. Null if the version was removed or marks a deletion.</summary>
    public byte[]? ReadVersion(RecordKey key, long version) =>
        RecordFile.TryRead(VersionPath(Path.Combine(Root, key.RelativePath), version), version, _maxRecordBytes)?.Value;

    /// <summary>Removes the versions with numbers below <paramref name="before"/>. The current version always stays.</summary>
    public void RemoveVersions(RecordKey key, long before)
    {
        var folder = Path.Combine(Root, key.RelativePath);
        Collect(folder, (int)Math.Clamp(NewestVersion(folder) - before + 1, 1, int.MaxValue));
    }

    /// <summary>Removes a record with all its versions, if it exists.</summary>
    public void Remove(RecordKey key)
    {
        var folder = Path.Combine(Root, key.RelativePath);
        if (!Directory.Exists(folder))
        {
            return;
        }

        // Rename the folder first, so that a crash can't leave an older version as the current one.
        var renamed = Path.Combine(Root, $"{Deletion.Prefix}{Guid.NewGuid():N}");
        Directory.Move(folder, renamed);
        Deletion.Delete(new WorkingFolder(renamed));
    }

    private static void Collect(string folder, int versions)
    {
        try
        {
            var newest = NewestVersion(folder);
            foreach (
                var file in Directory.EnumerateFiles(folder, "*" + TemporarySuffix).Where(file => BaseOf(file) < newest)
            )
            {
                Deletion.Delete(new WorkingFile(file));
            }

            foreach (var version in Versions(folder).Where(version => version <= newest - versions).Order())
            {
                Deletion.Delete(new WorkingFile(VersionPath(folder, version)));
            }
        }
        catch (Exception kept) when (kept is IOException or UnauthorizedAccessException)
        {
            // The new version is durable, only the cleanup has failed. The next write cleans up the remaining files.
        }
    }

    private static long NewestVersion(string folder)
    {
        // A directory listing can miss files that are created or removed at the same time, so an empty result counts only if seen twice.
        var newest = Versions(folder).DefaultIfEmpty(0).Max();
        return newest > 0 ? newest : Versions(folder).DefaultIfEmpty(0).Max();
    }

    private static IEnumerable<long> Versions(string folder) =>
        Directory.Exists(folder)
            ? Directory
                .EnumerateFiles(folder, VersionPrefix + "*")
                .Select(file => ParseNumber(Path.GetFileName(file)[VersionPrefix.Length..]))
                .Where(number => number > 0)
            : [];

    private static string VersionPath(string folder, long version) => Path.Combine(folder, $"{VersionPrefix}{version}");

    private static long BaseOf(string temporary) => ParseNumber(Path.GetFileName(temporary).Split('.')[0]);

    private static long ParseNumber(string digits) =>
        long.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : 0;
}
