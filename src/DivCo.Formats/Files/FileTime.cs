using System.Runtime.InteropServices;

namespace DivCo.Formats;

/// <summary>The time at which a file was last written.</summary>
public static partial class FileTime
{
    private const int CurrentFolder = -100, // AT_FDCWD
        NoFollow = 0x100; // AT_SYMLINK_NOFOLLOW

    /// <summary>Sets the time to now, which every writer may do. Only its owner may choose a time, and on an SMB share that's the mount's user.</summary>
    /// <exception cref="IOException">The file is missing, or can't be written.</exception>
    public static void Touch(string path)
    {
        if (SetTimes(CurrentFolder, path, times: 0, NoFollow) != 0)
        {
            var error = Marshal.GetLastPInvokeError();
            throw new IOException($"{path} can't be touched: {Marshal.GetPInvokeErrorMessage(error)}", error);
        }
    }

    [LibraryImport("libc", EntryPoint = "utimensat", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    private static partial int SetTimes(int folder, string path, nint times, int flags);
}
