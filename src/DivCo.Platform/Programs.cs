namespace DivCo.Platform;

/// <summary>The search for programs. .NET would prefer a file in the working folder, which may be a stranger's download.</summary>
public static class Programs
{
    /// <summary>The variable that keeps the working folder off the path of <c>python -c</c> and <c>-m</c>. Python 3.10 ignores it.</summary>
    public const string SafePathVariable = "PYTHONSAFEPATH";

    private const UnixFileMode Executable =
        UnixFileMode.UserExecute | UnixFileMode.GroupExecute | UnixFileMode.OtherExecute;

    /// <summary>Returns the full path of a program that a shell would start. If the PATH has none, returns its place in /usr/bin.</summary>
    /// <param name="program">A path, or a name to look up on the PATH.</param>
    public static string Locate(string program)
    {
        if (program.Contains('/', StringComparison.Ordinal))
        {
            return Path.GetFullPath(program);
        }

        var found =
            from folder in (Environment.GetEnvironmentVariable("PATH") ?? "").Split(Path.PathSeparator)
            where folder != ""
            let path = Path.GetFullPath(Path.Combine(folder, program))
            where File.Exists(path) && (File.GetUnixFileMode(path) & Executable) != 0
            select path;
        return found.FirstOrDefault(Path.Combine("/usr/bin", program));
    }
}
