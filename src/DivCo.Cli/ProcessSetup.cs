using System.Text.RegularExpressions;
using DivCo.Formats;

namespace DivCo.Cli;

/// <summary>Settings that the process inherits from its shell, and that often get in the way on shared machines.</summary>
internal static partial class ProcessSetup
{
    /// <summary>A server needs about 340 open files before its first trial, because .NET keeps each library open.</summary>
    private const int MinOpenFiles = 512;

    /// <summary>
    /// Deletes the socket and the pipes that .NET has made in TMPDIR for its debuggers. They would stay after a restart or a kill.
    /// DOTNET_EnableDiagnostics=1 keeps them.
    /// </summary>
    public static void DeleteDiagnosticFiles()
    {
        if (Environment.GetEnvironmentVariable("DOTNET_EnableDiagnostics") is not null)
        {
            return;
        }

        // Their names have the start time of the process, which is the 20th field after its name.
        var start = File.ReadAllText("/proc/self/stat").Split(')')[^1].Split(' ')[20];
        var process = $"{Environment.ProcessId}-{start}";
        string[] names =
        [
            $"dotnet-diagnostic-{process}-socket",
            $"clr-debug-pipe-{process}-in",
            $"clr-debug-pipe-{process}-out",
        ];
        foreach (var path in names.Select(name => Path.Combine(Path.GetTempPath(), name)).Where(File.Exists))
        {
            Deletion.Delete(new WorkingFile(path));
        }
    }

    /// <summary>Exempts this machine from a proxy, for this process and its children. Without that, .NET sends even local requests to the proxy.</summary>
    public static void BypassProxyLocally()
    {
        var exempt = Environment.GetEnvironmentVariable("no_proxy") ?? Environment.GetEnvironmentVariable("NO_PROXY");
        Environment.SetEnvironmentVariable("no_proxy", $"localhost,127.0.0.1,[::1],{exempt}".TrimEnd(','));
    }

    /// <summary>
    /// Returns an error if the limit on open files is too low; .NET would report that as "Out of memory". Null if the limit is high enough. The
    /// runtime has already raised the soft limit to the hard one.
    /// </summary>
    public static string? CheckOpenFiles() =>
        int.TryParse(OpenFiles().Match(File.ReadAllText("/proc/self/limits")).Groups[1].Value, out var limit)
        && limit < MinOpenFiles
            ? $"this process may open only {limit} files, but needs at least {MinOpenFiles}; raise the hard limit (ulimit -Hn): "
                + "remove 'ulimit -n' from your scripts, or ask your administrator"
            : null;

    [GeneratedRegex("Max open files +([0-9]+)")]
    private static partial Regex OpenFiles();
}
