using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Children;

/// <summary>An account of this machine, other than the server's, as which children run.</summary>
/// <remarks>
/// util-linux's setpriv changes the user. <see cref="ProcessStartInfo.UserName"/> would leave the child the capabilities of a server that isn't
/// root, and with those it could change back.
/// </remarks>
public sealed record ChildUser(string Name, uint Id, uint Group, string Home)
{
    private static readonly TimeSpan _deadline = TimeSpan.FromSeconds(30);

    /// <summary>Returns the account with this name or number. Null if there is none.</summary>
    public static ChildUser? Find(string user) =>
        Run(new("getent", ["passwd", "--", user])) is (0, var entry)
        && entry.Split(':') is [var name, _, var id, var group, _, var home, _]
            ? new(name, ParseId(id), ParseId(group), home)
            : null;

    /// <summary>Returns why this process can't start programs as the user. Null if it can.</summary>
    public string? FindStartProblem() => Run(CreateCommand("true", [])) is (not 0, var error) ? error : null;

    /// <summary>Returns true if the user can read a file or list a folder. The kernel answers, so groups and access control lists count.</summary>
    public bool CanRead(string path) => Run(CreateCommand("test", ["-r", Path.GetFullPath(path)])).ExitCode == 0;

    /// <summary>Returns true if the user can change a file, or replace the files of a folder.</summary>
    public bool CanWrite(string path) => Run(CreateCommand("test", ["-w", Path.GetFullPath(path)])).ExitCode == 0;

    /// <summary>Returns a command that runs a program as the user, in the same process, and without any way to gain rights.</summary>
    internal ProcessStartInfo CreateCommand(string program, IEnumerable<string> arguments)
    {
        string[] identity = [$"--reuid={Id}", $"--regid={Group}", "--init-groups"];
        string[] limits = ["--inh-caps=-all", "--ambient-caps=-all", "--no-new-privs"];

        // A process can use its working folder, even if it may not enter the folders above.
        var start = new ProcessStartInfo(
            Programs.Locate("setpriv"),
            [.. identity, .. limits, "--", program, .. arguments]
        )
        {
            WorkingDirectory = "/",
        };
        var variables = start.Environment;
        foreach (var name in variables.Keys.Where(NamesOwnFolder).ToList())
        {
            variables.Remove(name);
        }

        variables["HOME"] = Home;
        variables["USER"] = Name;
        variables["LOGNAME"] = Name;
        return start;
    }

    /// <summary>Returns true for the variables that point to caches and settings of the server's user.</summary>
    private static bool NamesOwnFolder(string variable) =>
        variable == CacheFolder.Variable || variable.StartsWith("XDG_", StringComparison.Ordinal);

    private static uint ParseId(string text) => uint.Parse(text, CultureInfo.InvariantCulture);

    /// <summary>Runs a program that prints a line at most. Returns its output, or its error output if it fails.</summary>
    internal static (int ExitCode, string Output) Run(ProcessStartInfo start)
    {
        start.RedirectStandardOutput = true;
        start.RedirectStandardError = true;
        try
        {
            var result = Process.RunAndCaptureText(start, _deadline);
            var code = result.ExitStatus.ExitCode;
            return (code, (code == 0 ? result.StandardOutput : result.StandardError).Trim());
        }
        catch (TimeoutException e)
        {
            throw new IOException($"{start.FileName} didn't end within {_deadline.TotalSeconds} s", e);
        }
        catch (Win32Exception e)
        {
            return (-1, $"can't start {start.FileName}: {new Win32Exception(e.NativeErrorCode).Message}");
        }
    }
}
