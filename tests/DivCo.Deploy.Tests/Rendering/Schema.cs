namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Kubernetes' published schemas, from an npm package.</summary>
internal static class Schema
{
    private static readonly Lazy<Task<string?>> _skipReason = new(Install);

    private static string Folder => Source.PathOf("tests/DivCo.Deploy.Tests/Schemas");

    /// <returns>The output of check.mjs for all documents in the YAML text.</returns>
    /// <exception cref="InvalidOperationException">A document doesn't match its schema.</exception>
    public static async Task<string> Check(string yaml)
    {
        Tool.SkipIfMissing(await _skipReason.Value);
        return await Tool.Run("node", ["check.mjs"], yaml, Folder);
    }

    private static async Task<string?> Install()
    {
        try
        {
            // npm writes this lock file last, so it shows that the installation is complete. If the
            // file is missing, .NET returns a time in the year 1601, which is older than any file.
            var installed = File.GetLastWriteTimeUtc(Path.Combine(Folder, "node_modules", ".package-lock.json"));
            if (installed < File.GetLastWriteTimeUtc(Path.Combine(Folder, "package-lock.json")))
            {
                await Tool.Run("npm", ["ci", "--no-audit", "--no-fund", "--loglevel", "error"], folder: Folder);
            }

            return null;
        }
        catch (InvalidOperationException e)
        {
            return $"the schemas can't be installed: {e.Message}";
        }
    }
}
