using System.Collections;
using System.Reflection;

namespace DivCo.TestHost;

/// <summary>What a call has left for the end of its process to clear. The next call must not meet it, so the pool ends such a host.</summary>
internal sealed class Leftovers
{
    private const long MaxBytes = 3L << 29;

    private readonly HashSet<string> _filesAtStart = [.. ListFiles()];

    /// <summary>Returns null if this process can take another call.</summary>
    public string? Find()
    {
        if (FindWithGarbage() is null)
        {
            return null;
        }

        ForgetDatasets();
        GC.Collect();
        GC.WaitForPendingFinalizers();
        return FindWithGarbage();
    }

    /// <summary>A server keeps its last data sets open for the next trial, until its process ends.</summary>
    private static void ForgetDatasets()
    {
        var catalog = Type.GetType("DivCo.Tasks.Data.DatasetCatalog, DivCo.Tasks", throwOnError: true)!;
        ((IList)catalog.GetField("_kept", BindingFlags.NonPublic | BindingFlags.Static)!.GetValue(null)!).Clear();
    }

    private string? FindWithGarbage() =>
        Environment.WorkingSet > MaxBytes
            ? "too much memory"
            : ListFiles().Except(_filesAtStart).Select(path => $"an open *{Path.GetExtension(path)}").FirstOrDefault();

    /// <summary>Returns the open files that could hold a lock.</summary>
    private static IEnumerable<string> ListFiles() =>
        from link in new DirectoryInfo("/proc/self/fd").EnumerateFileSystemInfos()
        let path = link.LinkTarget
        where path is ['/', ..] && !IsOfRuntime(path)
        select path;

    private static bool IsOfRuntime(string path) =>
        Path.GetExtension(path) is ".dll" or ".pdb" || path.Split('/')[1] is "dev" or "proc" or "sys";
}
