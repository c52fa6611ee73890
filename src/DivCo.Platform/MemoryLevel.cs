using System.Globalization;

namespace DivCo.Platform;

/// <summary>The main memory of a machine or a cgroup, and the part that is left before the kernel kills a process.</summary>
public readonly record struct MemoryLevel(long TotalBytes, long FreeBytes)
{
    private const string Root = "/sys/fs/cgroup";
    private const long Kibibyte = 1024;

    private static readonly Lazy<List<string>> _limitFiles = new(() => [.. ListLimitFiles().Where(File.Exists)]);

    /// <summary>Returns the level of this machine, or that of a cgroup around this process if it has less room. Cached files count as free.</summary>
    public static MemoryLevel Read()
    {
        var machine = new MemoryLevel(
            Kibibyte * Sum("/proc/meminfo", "MemTotal:", "SwapTotal:"),
            Kibibyte * Sum("/proc/meminfo", "MemAvailable:", "SwapFree:")
        );
        var groups =
            from file in _limitFiles.Value
            let limit = Parse(ReadOrEmpty(file))
            where limit > 0 && limit < machine.TotalBytes
            select new MemoryLevel(limit, limit - ReadUse(file));
        return groups.Append(machine).MinBy(level => level.FreeBytes);
    }

    /// <summary>Returns the bytes that some processes use, together with all others of their sessions.</summary>
    public static long MeasureSessions(IReadOnlyCollection<int> leaders)
    {
        const int SessionAfterName = 4;
        var sizes =
            from process in Directory.GetDirectories("/proc")
            where char.IsAsciiDigit(process[^1])
            let fields = ReadOrEmpty($"{process}/stat").Split(')')[^1].Split(' ')
            where leaders.Contains((int)Parse(fields.ElementAtOrDefault(SessionAfterName)))
            // The proportional size counts shared pages once, but other users can't read it.
            let proportional = Sum($"{process}/smaps_rollup", "Pss_Anon:", "Pss_Shmem:")
            select proportional > 0 ? proportional : Sum($"{process}/status", "RssAnon:", "RssShmem:");
        return Kibibyte * sizes.Sum();
    }

    /// <summary>Lists the possible places of limits, for both versions of cgroups. A container sees its own group as the root.</summary>
    private static IEnumerable<string> ListLimitFiles()
    {
        foreach (var line in ReadOrEmpty("/proc/self/cgroup").Split('\n'))
        {
            if (line.Split(':', 3) is not [_, ("" or "memory") and var controller, var own])
            {
                continue;
            }

            for (var group = own; group is not null; group = Path.GetDirectoryName(group))
            {
                yield return Path.Join(
                    Root,
                    controller,
                    group,
                    controller == "" ? "memory.max" : "memory.limit_in_bytes"
                );
            }
        }
    }

    private static long ReadUse(string limitFile)
    {
        var statistics = Path.Combine(Path.GetDirectoryName(limitFile)!, "memory.stat");
        return Path.GetFileName(limitFile) == "memory.max"
            ? Sum(statistics, "anon", "shmem", "pagetables")
            : Sum(statistics, "total_rss", "total_shmem");
    }

    /// <summary>Adds the numbers of the lines that start with these names.</summary>
    private static long Sum(string file, params string[] names) =>
        ReadOrEmpty(file)
            .Split('\n')
            .Select(line => line.Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries))
            .Sum(words => words is [var name, var number, ..] && names.Contains(name) ? Parse(number) : 0);

    private static long Parse(string? text) =>
        long.TryParse(text, CultureInfo.InvariantCulture, out var number) ? number : 0;

    private static string ReadOrEmpty(string file)
    {
        try
        {
            return File.ReadAllText(file);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return ""; // the process has ended, or belongs to another user
        }
    }
}
