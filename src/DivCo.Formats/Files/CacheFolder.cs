namespace DivCo.Formats;

/// <summary>The folder for everything that divco can compute again from a user's images and code.</summary>
public static class CacheFolder
{
    /// <summary>Environment variable with the path of the folder.</summary>
    public const string Variable = "DIVCO_CACHE";

    /// <summary>Path of the folder: DIVCO_CACHE, or else <c>divco</c> in the user's cache folder. It may be missing or read-only.</summary>
    public static string Root =>
        Path.GetFullPath(Find(Variable) ?? Path.Combine(Find("XDG_CACHE_HOME") ?? $"{Find("HOME")}/.cache", "divco"));

    /// <summary>Subfolder for the features of real images.</summary>
    public static string Features => FeaturesIn(Root);

    /// <summary>Subfolder for the checks of code that have passed.</summary>
    public static string Checks => ChecksIn(Root);

    /// <summary>Subfolder for recomputed steps, with a folder of checkpoints for each trial.</summary>
    public static string Steps => StepsIn(Root);

    /// <summary>Subfolder with the last step that each callback has got of each trial. It's never cleared, or the callbacks would get them again.</summary>
    public static string Bookmarks => Path.Combine(Root, "callbacks");

    /// <summary>Uses the cache, which may fail without harm. Returns the error message, or null after success.</summary>
    public static string? Try(Action use)
    {
        try
        {
            use();
            return null;
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or InvalidDataException or ArgumentOutOfRangeException
            )
        {
            return e.Message; // .NET reports a file that is too large for its file system as an argument out of range
        }
    }

    public static void Delete(string path) => Try(() => Deletion.Delete(new WorkingFile(path)));

    public static string StepsIn(string root) => Path.Combine(root, "recomputed");

    public static string ChecksIn(string root) => Path.Combine(root, "checks");

    public static string FeaturesIn(string root) => Path.Combine(root, "features");

    private static string? Find(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } path ? path : null;
}
