namespace DivCo.Platform;

/// <summary>
/// Settings that make glibc's malloc keep the memory of one training step for the next. By default, malloc returns the memory to the kernel, which
/// then clears the same pages again at every step. Training then takes 1.5 times as long.
/// </summary>
/// <remarks>
/// <c>malloc.env</c> defines the settings. glibc reads them only when a process starts, so they must already be in the process's environment. A
/// variable that the user has set keeps its value. Other allocators, such as a preloaded jemalloc, ignore these variables.
/// Each thread gets its own arena, so that devices don't wait for one lock. An arena consists of heaps of 64 MiB, and malloc keeps an empty heap only
/// if <c>MALLOC_TOP_PAD_</c> is that large. Larger blocks fit into no heap, and go back to the kernel when they are freed.
/// </remarks>
public static class AllocatorSettings
{
    /// <summary>The environment variables and their values.</summary>
    public static IReadOnlyDictionary<string, string> Variables { get; } = Read();

    /// <summary>Returns the variables that this process started without.</summary>
    public static Dictionary<string, string> FindMissing() =>
        Variables.Where(variable => Environment.GetEnvironmentVariable(variable.Key) is null).ToDictionary();

    private static Dictionary<string, string> Read()
    {
        using var file = new StreamReader(typeof(AllocatorSettings).Assembly.GetManifestResourceStream("malloc.env")!);
        return file.ReadToEnd()
            .Split('\n', StringSplitOptions.RemoveEmptyEntries)
            .Select(line => line.Split('='))
            .ToDictionary(line => line[0], line => line[1]);
    }
}
