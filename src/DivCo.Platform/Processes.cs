namespace DivCo.Platform;

/// <summary>Other processes of this machine.</summary>
public static class Processes
{
    /// <summary>
    /// Returns whether a process is running. If a process has exited, but its parent hasn't read the exit code yet, the process still exists with an
    /// empty command line.
    /// </summary>
    public static bool IsRunning(string process) => ReadCommandLine(process).Length > 0;

    /// <summary>Returns the ids of the processes whose command line has a text. A zero character ends each argument.</summary>
    public static List<int> FindByArguments(string text) =>
        [
            .. from path in Directory.GetDirectories("/proc")
            let id = int.TryParse(Path.GetFileName(path), out var number) ? number : 0
            where id > 0 && ReadCommandLine($"{id}").Contains(text, StringComparison.Ordinal)
            select id,
        ];

    private static string ReadCommandLine(string process)
    {
        try
        {
            return File.ReadAllText($"/proc/{process}/cmdline");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return "";
        }
    }
}
