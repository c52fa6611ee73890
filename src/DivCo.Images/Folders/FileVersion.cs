using System.Runtime.InteropServices;

namespace DivCo.Images.Folders;

/// <summary>
/// One version of a file or folder, from statx(2). Every write gives another version, even if a program restores the length and the modification
/// time: no program can set the time of the last change. For file systems without that time, see <see cref="FileStamps"/>.
/// </summary>
[StructLayout(LayoutKind.Explicit, Size = 256)]
public readonly partial record struct FileVersion(
    [field: FieldOffset(136)] ulong Device,
    [field: FieldOffset(28)] ushort Mode,
    [field: FieldOffset(32)] ulong Inode,
    [field: FieldOffset(40)] long Length,
    [field: FieldOffset(96)] long ChangedSeconds,
    [field: FieldOffset(104)] uint ChangedNanoseconds,
    [field: FieldOffset(112)] long ModifiedSeconds,
    [field: FieldOffset(120)] uint ModifiedNanoseconds
)
{
    private const int CurrentFolder = -100;
    private const uint BasicFields = 0x7FF;

    /// <summary>True for a regular file, and false for folders, pipes, sockets and devices.</summary>
    public bool IsFile => (Mode & 0xF000) == 0x8000;

    /// <summary>True if the time of the last change equals the modification time, as it always does if the file system keeps only that one.</summary>
    public bool HasOneTime => (ChangedSeconds, ChangedNanoseconds) == (ModifiedSeconds, ModifiedNanoseconds);

    /// <summary>Returns the version of a path's target, following links. All members are 0 if there is no target.</summary>
    public static FileVersion Of(string path) =>
        Status(CurrentFolder, path, flags: 0, BasicFields, out var version) == 0 ? version : default;

    /// <summary>Returns a text that is the same on all machines that mount the file. So it leaves out the device.</summary>
    public override string ToString() =>
        $"{Inode} {Length} {ChangedSeconds}.{ChangedNanoseconds} {ModifiedSeconds}.{ModifiedNanoseconds}";

    [LibraryImport("libc", EntryPoint = "statx", StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Status(int folder, string path, int flags, uint wanted, out FileVersion version);
}
