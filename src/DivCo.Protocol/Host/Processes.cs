namespace DivCo.Protocol;

/// <summary>Other processes of this machine.</summary>
public static class Processes
{
    /// <summary>
    /// Returns whether a process is running. If a process has exited, but its parent hasn't read the exit code yet, the process still exists with an
    /// empty command line.
    /// </summary>
    public static bool IsRunning(string process)
    {
        try
        {
            return File.ReadAllBytes($"/proc/{process}/cmdline").Length > 0;
        }
        catch (IOException)
        {
            return false;
        }
    }
}
