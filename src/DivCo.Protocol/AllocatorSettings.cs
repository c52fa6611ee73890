using System.Runtime.InteropServices;
using System.Text;

namespace DivCo.Protocol;

/// <summary>
/// Settings that make glibc's malloc keep the memory of one training step for the next. By default, malloc returns the memory to the kernel, which
/// then clears the same pages again at every step. Training then takes 1.5 times as long.
/// </summary>
/// <remarks>
/// <c>malloc.env</c> defines the settings. glibc reads them only when a process starts, so they must already be in the process's environment. A
/// variable that the user has set keeps its value. Other allocators, such as a preloaded jemalloc, ignore these variables.
/// </remarks>
public static class AllocatorSettings
{
    // Environment variable with the id of the process that restarted itself. It prevents a second restart. Otherwise, programs
    // with file capabilities would restart forever, because the dynamic loader removes the settings from their environment.
    private const string Restarted = "DIVCO_RESTARTED";

    /// <summary>The environment variables and their values.</summary>
    public static IReadOnlyDictionary<string, string> Variables { get; } = Read();

    /// <summary>True if this process started with a value for each variable, ours or the user's.</summary>
    public static bool AreSet => Variables.Keys.All(name => Environment.GetEnvironmentVariable(name) is not null);

    /// <summary>
    /// Restarts this program with the missing variables, in the same process. Call it first in <c>Main</c>, because it ends all threads and
    /// loses their work. Returns if nothing is missing, or if the program can't be restarted.
    /// </summary>
    public static void RestartIfMissing()
    {
        var process = $"{Environment.ProcessId}";
        if (AreSet || Environment.GetEnvironmentVariable(Restarted) == process)
        {
            return;
        }

        foreach (var (name, value) in Variables)
        {
            _ = SetEnvironmentVariable(name, value, overwrite: 0);
        }

        _ = SetEnvironmentVariable(Restarted, process, overwrite: 1);
        var arguments = Encoding.UTF8.GetString(File.ReadAllBytes("/proc/self/cmdline")).Split('\0')[..^1];
        _ = Execute(Environment.ProcessPath!, [.. arguments.Select(Marshal.StringToCoTaskMemUTF8), 0]);
        Console.Error.WriteLine(
            $"{Environment.ProcessPath} can't restart itself ({Marshal.GetLastPInvokeErrorMessage()}), so training is slower; to avoid this, start it with {string.Join(' ', Variables.Select(one => $"{one.Key}={one.Value}"))}"
        );
    }

    private static Dictionary<string, string> Read()
    {
        using var file = new StreamReader(typeof(AllocatorSettings).Assembly.GetManifestResourceStream("malloc.env")!);
        return file.ReadToEnd()
            .Split('\n', StringSplitOptions.RemoveEmptyEntries)
            .Select(line => line.Split('='))
            .ToDictionary(line => line[0], line => line[1]);
    }

    // Environment.SetEnvironmentVariable doesn't change the environment that execv passes on.
    [DllImport("libc", EntryPoint = "setenv")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int SetEnvironmentVariable(
        [MarshalAs(UnmanagedType.LPUTF8Str)] string name,
        [MarshalAs(UnmanagedType.LPUTF8Str)] string value,
        int overwrite
    );

    [DllImport("libc", EntryPoint = "execv", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Execute([MarshalAs(UnmanagedType.LPUTF8Str)] string path, nint[] arguments);
}
