using System.Text;
using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// The one way to write a whole file. Readers see the old content or the new one, even if several processes write, or one is killed.
/// When a call returns, the new content survives a power failure. The file's folder must exist.
/// </summary>
public static partial class AtomicFile
{
    public const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <inheritdoc cref="Write(string, Action{FileStream}, UnixFileMode?, bool)"/>
    public static void Write(string path, string text, UnixFileMode? mode = null, bool overwrite = true) =>
        Write(path, file => file.Write(Encoding.UTF8.GetBytes(text)), mode, overwrite);

    /// <summary>Creates or replaces a file. After an exception, no temporary file is left.</summary>
    /// <param name="write">Writes the content into an empty file, which it may also read. It must not close the file.</param>
    /// <param name="mode">The permissions, which the file has from its first moment. Null for the usual ones.</param>
    /// <param name="overwrite">False to fail if the file exists.</param>
    /// <exception cref="IOException">The file system reported an error; it's safe to retry.</exception>
    /// <exception cref="UnauthorizedAccessException">This user may not write the folder.</exception>
    public static void Write(string path, Action<FileStream> write, UnixFileMode? mode = null, bool overwrite = true)
    {
        using var draft = new Draft(path, mode);
        write(draft.Content);
        draft.Publish(overwrite);
    }

    /// <inheritdoc cref="Write(string, Action{FileStream}, UnixFileMode?, bool)"/>
    public static async Task WriteAsync(string path, Func<FileStream, Task> write)
    {
        using var draft = new Draft(path, mode: null);
        await write(draft.Content);
        draft.Publish(overwrite: true);
    }

    /// <summary>Returns the path that a temporary file of a killed writer was meant to get. Returns other paths unchanged.</summary>
    internal static string GetFinalPath(string path) => DraftEnding().Replace(path, "");

    [GeneratedRegex(@"\.[0-9a-f]{32}\.next\z")]
    private static partial Regex DraftEnding();

    /// <summary>A temporary file beside the final one.</summary>
    private sealed class Draft : IDisposable
    {
        private readonly string _final;

        public Draft(string path, UnixFileMode? mode)
        {
            _final = Path.GetFullPath(path);

            // Without a buffer, closing the file can't fail on a full disk.
            var options = new FileStreamOptions
            {
                Mode = FileMode.CreateNew,
                Access = FileAccess.ReadWrite,
                UnixCreateMode = mode,
                BufferSize = 0,
            };
            Content = new FileStream($"{_final}.{Guid.NewGuid():N}.next", options);
        }

        public FileStream Content { get; }

        public void Publish(bool overwrite)
        {
            Content.Flush(flushToDisk: true);
            Content.Dispose();
            File.Move(Content.Name, _final, overwrite);
            DurableFolder.Flush(Path.GetDirectoryName(_final)!);
        }

        public void Dispose()
        {
            Content.Dispose();
            Deletion.Delete(new WorkingFile(Content.Name));
        }
    }
}
