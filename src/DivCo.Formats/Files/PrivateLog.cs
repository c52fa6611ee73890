namespace DivCo.Formats;

/// <summary>A log that may have what users' code has printed. Nobody can tell which of that is secret, so only the file's owner may read it.</summary>
public static class PrivateLog
{
    /// <summary>Opens a log at its end, and creates it if it's missing.</summary>
    public static FileStream Open(string path) =>
        new(
            path,
            new FileStreamOptions
            {
                Mode = FileMode.Append,
                Access = FileAccess.Write,
                Share = FileShare.Read,
                UnixCreateMode = AtomicFile.Private,
            }
        );
}
