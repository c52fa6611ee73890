namespace DivCo.Formats;

/// <summary>The rule for paths that users give for files and folders.</summary>
public static class LocalPath
{
    /// <summary>Returns why a path is refused. Null if it isn't. The file system would take s3://bucket for a local folder named "s3:".</summary>
    public static string? FindProblem(string path) =>
        path.Contains("://", StringComparison.Ordinal)
            ? "expected a path on this machine, found a URL; use a local folder, and copy it to or from a bucket with rclone"
            : null;
}
