using System.Runtime.InteropServices;
using System.Text;

namespace DivCo.Platform;

/// <summary>The environment variables that native code reads. It doesn't see the changes that <c>Environment.SetEnvironmentVariable</c> makes.</summary>
public static class NativeEnvironment
{
    // Environment variable with the id of the process that restarted itself. It prevents a second restart. Otherwise, programs
    // with file capabilities would restart forever, because the dynamic loader removes the settings from their environment.
    private const string Restarted = "DIVCO_RESTARTED";

    public static void Set(string name, string value) => _ = SetEnvironmentVariable(name, value, overwrite: 1);

    /// <summary>Removes a variable for native code, for managed code and for child processes.</summary>
    public static void Remove(string name)
    {
        _ = RemoveEnvironmentVariable(name);
        Environment.SetEnvironmentVariable(name, null);
    }

    /// <summary>
    /// Restarts this program in the same process, with variables that only take effect at a start. Call it first in <c>Main</c>, because it ends all
    /// threads and loses their work. Returns if there are no variables, or if the program can't be restarted.
    /// </summary>
    public static void RestartWith(IReadOnlyDictionary<string, string> variables)
    {
        var process = $"{Environment.ProcessId}";
        if (variables.Count == 0 || Environment.GetEnvironmentVariable(Restarted) == process)
        {
            return;
        }

        foreach (var (name, value) in variables.Append(new(Restarted, process)))
        {
            Set(name, value);
        }

        var arguments = Encoding.UTF8.GetString(File.ReadAllBytes("/proc/self/cmdline")).Split('\0')[..^1];
        _ = Execute(Environment.ProcessPath!, [.. arguments.Select(Marshal.StringToCoTaskMemUTF8), 0]);
        Console.Error.WriteLine(
            $"{Environment.ProcessPath} can't restart itself ({Marshal.GetLastPInvokeErrorMessage()}), so training may be slower or fail; to avoid this, start it with {string.Join(' ', variables.Select(one => $"{one.Key}={one.Value}"))}"
        );
    }

    [DllImport("libc", EntryPoint = "setenv")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int SetEnvironmentVariable(
        [MarshalAs(UnmanagedType.LPUTF8Str)] string name,
        [MarshalAs(UnmanagedType.LPUTF8Str)] string value,
        int overwrite
    );

    [DllImport("libc", EntryPoint = "unsetenv")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int RemoveEnvironmentVariable([MarshalAs(UnmanagedType.LPUTF8Str)] string name);

    [DllImport("libc", EntryPoint = "execv", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Execute([MarshalAs(UnmanagedType.LPUTF8Str)] string path, nint[] arguments);
}
