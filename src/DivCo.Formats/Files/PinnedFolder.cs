using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Formats;

/// <summary>
/// A path that keeps leading to one folder, even if a user renames, removes or replaces that folder meanwhile. It goes through an open
/// descriptor in /proc/self/fd, because .NET has no openat(2). So it's only valid in this process, and only during the call that provides it.
/// </summary>
public sealed class PinnedFolder : IDisposable
{
    private const int OnlyForPaths = 0x290000; // O_PATH | O_CLOEXEC | O_DIRECTORY on Linux

    private readonly SafeFileHandle _handle;
    private readonly string _folder;
    private readonly string _path;

    private PinnedFolder(string folder)
    {
        var descriptor = DurableFolder.Open(folder, OnlyForPaths);
        if (descriptor < 0)
        {
            throw new IOException($"{folder} can't be opened: {Marshal.GetLastPInvokeErrorMessage()}");
        }

        _handle = new SafeFileHandle(descriptor, ownsHandle: true);
        _folder = folder;
        _path = $"/proc/self/fd/{descriptor}";
    }

    /// <summary>Calls a function with the pinned path of a folder.</summary>
    /// <exception cref="IOException">The folder is missing, or the file system reported an error. The message has the usual path.</exception>
    public static void Use(string folder, Action<string> use)
    {
        using var pinned = new PinnedFolder(folder);
        try
        {
            use(pinned._path);
        }
        catch (Exception e) when (pinned.IsNamedIn(e))
        {
            throw pinned.WithUsualPath(e);
        }
    }

    /// <inheritdoc cref="Use"/>
    public static async Task UseAsync(string folder, Func<string, Task> use)
    {
        using var pinned = new PinnedFolder(folder);
        try
        {
            await use(pinned._path);
        }
        catch (Exception e) when (pinned.IsNamedIn(e))
        {
            throw pinned.WithUsualPath(e);
        }
    }

    public void Dispose() => _handle.Dispose();

    private bool IsNamedIn(Exception error) =>
        error is IOException or UnauthorizedAccessException && error.Message.Contains(_path, StringComparison.Ordinal);

    private IOException WithUsualPath(Exception error) =>
        new(error.Message.Replace(_path, _folder, StringComparison.Ordinal), error.HResult);
}
