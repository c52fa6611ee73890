namespace DivCo.Training.Data;

/// <summary>The folder for everything that divco can compute again from a user's images.</summary>
public static class CacheFolder
{
    /// <summary>Environment variable with the path of the folder.</summary>
    public const string Variable = "DIVCO_CACHE";

    /// <summary>Path of the folder: DIVCO_CACHE, or else <c>divco</c> in the user's cache folder. It may be missing or read-only.</summary>
    public static string Root =>
        Path.GetFullPath(Find(Variable) ?? Path.Combine(Find("XDG_CACHE_HOME") ?? $"{Find("HOME")}/.cache", "divco"));

    /// <summary>Subfolder for classifiers and the features of real images.</summary>
    public static string Features => Path.Combine(Root, "features");

    private static string? Find(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } path ? path : null;
}
