using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace DivCo.Tests;

/// <summary>A cache folder for one run of a test program and the processes that it starts, so that no test uses the user's own cache, or their store of steps.</summary>
internal static class TemporaryCache
{
    private const string Variable = "DIVCO_CACHE";
    private const string Prefix = "divco-test-cache-";

    [ModuleInitializer]
    [SuppressMessage("Usage", "CA2255", Justification = "Must come before any test opens a data set.")]
    internal static void Use()
    {
        if (Environment.GetEnvironmentVariable(Variable)?.Contains(Prefix, StringComparison.Ordinal) == true)
        {
            return; // another test program has started this one
        }

        var folder = Path.Combine(Path.GetTempPath(), $"{Prefix}{Guid.NewGuid():N}");
        Environment.SetEnvironmentVariable(Variable, folder);
        Environment.SetEnvironmentVariable("DIVCO_TRUSTED_CODE", Path.Combine(folder, "steps"));
        AppDomain.CurrentDomain.ProcessExit += (_, _) =>
        {
            if (Directory.Exists(folder))
            {
                Directory.Delete(folder, recursive: true);
            }
        };
    }
}
