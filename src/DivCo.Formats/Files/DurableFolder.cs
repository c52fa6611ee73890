using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Formats;

/// <summary>Operations on folders whose results survive a power failure.</summary>
public static partial class DurableFolder
{
    private const int ReadOnlyFolder = 0x10000; // O_RDONLY | O_DIRECTORY on Linux

    /// <summary>Creates <paramref name="folder"/> and its missing parents, and flushes them to disk.</summary>
    public static void Create(string folder)
    {
        if (Directory.Exists(folder) || Path.GetDirectoryName(folder) is not { } parent)
        {
            return;
        }

        Create(parent);
        Directory.CreateDirectory(folder);
        Flush(parent);
    }

    /// <summary>
    /// Flushes the directory entries of <paramref name="folder"/> to disk. Without this, a file can disappear although its content was flushed.
    /// </summary>
    /// <exception cref="IOException">The folder can't be opened or flushed.</exception>
    public static void Flush(string folder)
    {
        var descriptor = Open(folder, ReadOnlyFolder);
        using var opened = new SafeFileHandle(descriptor, ownsHandle: descriptor >= 0);
        if (descriptor < 0 || Synchronise(descriptor) != 0)
        {
            throw new IOException($"The folder can't be flushed: {Marshal.GetLastPInvokeErrorMessage()}");
        }
    }

    [LibraryImport("libc", EntryPoint = "open", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    internal static partial int Open(string path, int flags);

    [LibraryImport("libc", EntryPoint = "fsync", SetLastError = true)]
    private static partial int Synchronise(int descriptor);
}
