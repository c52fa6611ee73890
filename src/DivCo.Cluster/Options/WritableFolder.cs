using DivCo.Formats;

namespace DivCo.Cluster.Options;

/// <summary>Functions that check the folders named in the settings, and create missing ones.</summary>
internal static class WritableFolder
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    /// <summary>Returns a warning if a folder that should be private is open to other users. Empty if the folder is private or not used.</summary>
    public static IEnumerable<string> FindWarnings(string path) =>
        path != "" && (File.GetUnixFileMode(path) & ~(Owner | UnixFileMode.SetGroup)) is not 0
            ?
            [
                $"other users can read {path} and lock servers out; to prevent this, run: chmod 700 {ShellText.Quote(path)}",
            ]
            : [];

    /// <summary>Creates the folder if it is missing. Doesn't test write access, so use it for folders that are only read.</summary>
    /// <param name="name">
    /// Name of the setting that contains the path. Problems with the folder are added to the errors of <paramref name="configuration"/>.
    /// </param>
    /// <returns>The full path.</returns>
    public static string Create(ServerConfiguration configuration, string name, string path) =>
        Try(configuration, name, path, full => Directory.CreateDirectory(full));

    /// <summary>Creates the folder if it is missing, and checks that it can be written to.</summary>
    /// <param name="isPrivate">True to create the folder without access for other users.</param>
    /// <inheritdoc cref="Create"/>
    public static string CreateWritable(
        ServerConfiguration configuration,
        string name,
        string path,
        bool isPrivate = false
    ) => Try(configuration, name, path, full =>
        {
            _ = isPrivate ? Directory.CreateDirectory(full, Owner) : Directory.CreateDirectory(full);
            new FolderProbe(full).Dispose();
        });

    /// <summary>Returns why this user can't open the private records of a results folder. Null if the user can.</summary>
    public static string? FindOtherOwner(string records)
    {
        try
        {
            _ = Directory.Exists(records) && Directory.EnumerateFileSystemEntries(records).Any();
            return null;
        }
        catch (UnauthorizedAccessException)
        {
            return $"its records belong to {PrivateFolder.DescribeOwner(records)}; only that user can train there, so choose another folder with --results";
        }
    }

    private static string Try(ServerConfiguration configuration, string name, string path, Action<string> use)
    {
        if (path == "")
        {
            configuration.AddError(name, "give the path of a folder");
            return "";
        }

        if (LocalPath.FindProblem(path) is { } problem)
        {
            configuration.AddError(name, problem);
            return "";
        }

        path = Path.GetFullPath(path);
        try
        {
            use(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            configuration.AddError(name, $"cannot be written to ({e.Message}); choose a writable folder");
        }

        return path;
    }
}
