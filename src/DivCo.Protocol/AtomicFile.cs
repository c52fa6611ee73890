using System.Text;

namespace DivCo.Protocol;

/// <summary>Small files that readers see either completely or not at all, even if several processes write them.</summary>
public static class AtomicFile
{
    public const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <param name="mode">The permissions, which the file has from its first moment. Null for the usual ones.</param>
    /// <param name="overwrite">False to fail if the file exists.</param>
    public static void Write(string path, string text, UnixFileMode? mode = null, bool overwrite = true)
    {
        var next = $"{path}.{Guid.NewGuid():N}";
        var options = new FileStreamOptions
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = mode,
        };
        try
        {
            using (var file = new FileStream(next, options))
            {
                file.Write(Encoding.UTF8.GetBytes(text));
                file.Flush(flushToDisk: true);
            }

            File.Move(next, path, overwrite);
        }
        finally
        {
            Deletion.Delete(new WorkingFile(next));
        }
    }
}
