namespace DivCo.TestHost;

/// <summary>What a call has left for the end of its process to clear. The next call must not meet it, so the pool ends such a host.</summary>
internal static class Leftovers
{
    private const long MaxBytes = 3L << 29;

    /// <summary>Returns null if this process can take another call.</summary>
    public static string? Find()
    {
        if (FindFile() is null && Environment.WorkingSet < MaxBytes)
        {
            return null;
        }

        GC.Collect();
        GC.WaitForPendingFinalizers();
        return FindFile() ?? (Environment.WorkingSet < MaxBytes ? null : "too much memory");
    }

    /// <summary>Returns the name of an open file that could hold a lock.</summary>
    private static string? FindFile() =>
        (
            from link in new DirectoryInfo("/proc/self/fd").EnumerateFileSystemInfos()
            let path = link.LinkTarget
            where path is ['/', ..] && !IsOfRuntime(path)
            select Path.GetFileName(path)
        ).FirstOrDefault();

    private static bool IsOfRuntime(string path) =>
        Path.GetExtension(path) is ".dll" or ".pdb" || path.Split('/')[1] is "dev" or "proc" or "sys";
}
