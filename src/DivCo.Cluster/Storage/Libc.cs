using System.ComponentModel;
using System.Runtime.InteropServices;

namespace DivCo.Cluster.Storage;

/// <summary>A file system call that .NET doesn't have: naming a file without replacing another one.</summary>
internal static partial class Libc
{
    private const int NotImplemented = 38,
        NotSupported = 95;
    private const int NoSuchEntry = 2;
    private const int AlreadyExists = 17;
    private const int NoSpace = 28,
        ReadOnly = 30,
        OverQuota = 122;

    private const int CurrentFolder = -100;
    private const uint NoReplace = 1;

    /// <summary>
    /// Gives a file a new name, without replacing another file. Returns false if the name is taken or the file is gone. The file may also keep its
    /// old name. Uses a hard link. On file systems without hard links (exFAT and many FUSE file systems), renames the file instead.
    /// </summary>
    public static bool TryRename(string file, string name)
    {
        int error;
        try
        {
            _ = File.CreateHardLink(name, file);
            return true;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
        catch (Exception e)
            when (e is UnauthorizedAccessException or IOException { HResult: NotImplemented or NotSupported })
        {
            if (Rename(CurrentFolder, file, CurrentFolder, name, NoReplace) == 0)
            {
                return true;
            }

            error = Marshal.GetLastPInvokeError();
        }
        catch (IOException e)
        {
            error = e.HResult;
        }

        return error is AlreadyExists or NoSuchEntry ? false : throw Failed(name, error);
    }

    /// <summary>
    /// Creates the exception for a failed call. A full disk, a read-only disk and an exceeded quota are temporary problems, so they aren't reported
    /// as a damaged store.
    /// </summary>
    private static IOException Failed(string path, int error)
    {
        var reason = new Win32Exception(error);
        var message = $"link of '{path}' failed: {reason.Message}";
        return error is NoSpace or ReadOnly or OverQuota
            ? new IOException(message, reason)
            : new FolderStoreException($"{message}.", reason);
    }

    [LibraryImport("libc", EntryPoint = "renameat2", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    private static partial int Rename(int oldFolder, string oldName, int newFolder, string newName, uint flags);
}
