using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Runtime.InteropServices;

namespace DivCo.Images.Folders;

/// <summary>
/// Hashes that change if an image file is moved or written. Usually the file's <see cref="FileVersion"/> shows that. But sshfs, mounts of object
/// stores and FAT keep no time of the last change, and report the modification time instead, which programs can restore. There, the file is read.
/// </summary>
/// <param name="mayLackChangeTime">Returns true if a file is on such a file system.</param>
internal sealed partial class FileStamps(Func<string, bool> mayLackChangeTime)
{
    /// <summary>The types of statfs(2) for FUSE, FAT and exFAT.</summary>
    private static readonly long[] _withoutChangeTime = [0x65735546, 0x4d44, 0x2011bab0];

    /// <summary>The answer for each device. On a network file system, each question is a call to the server.</summary>
    private readonly ConcurrentDictionary<ulong, bool> _devices = [];

    public FileStamps()
        : this(path => Status(path, out var status) == 0 && _withoutChangeTime.Contains(status.Type)) { }

    /// <summary>Returns the stamp of an image or a pair. Thread-safe.</summary>
    public UInt128 Compute(ImageFile file) =>
        file.Target is null ? Compute(file.Path) : Hash([Compute(file.Path), Compute(file.Target)]);

    private static UInt128 Hash<T>(ReadOnlySpan<T> values)
        where T : unmanaged => XxHash128.HashToUInt128(MemoryMarshal.AsBytes(values));

    private static UInt128 HashContent(string path)
    {
        try
        {
            return XxHash128.HashToUInt128(ImageScan.ReadBytes(path));
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return 0; // reading the images reports why
        }
    }

    private UInt128 Compute(string path)
    {
        var version = FileVersion.Of(path);
        var needsContent =
            version is { IsFile: true, HasOneTime: true }
            && _devices.GetOrAdd(version.Device, _ => mayLackChangeTime(path));

        // The device is left out, because it differs between the machines that mount the file.
        var stamp = needsContent
            ? HashContent(path)
            : Hash([
                (long)version.Inode,
                version.Length,
                version.ChangedSeconds,
                version.ChangedNanoseconds,
                version.ModifiedSeconds,
                version.ModifiedNanoseconds,
            ]);
        return Hash([Hash(path.AsSpan()), stamp]);
    }

    [LibraryImport("libc", EntryPoint = "statfs", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Status(string path, out FileSystemStatus status);

    [StructLayout(LayoutKind.Explicit, Size = 120)]
    private readonly record struct FileSystemStatus([field: FieldOffset(0)] long Type);
}
