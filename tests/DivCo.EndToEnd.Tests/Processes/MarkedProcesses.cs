using System.Diagnostics;
using System.Globalization;
using System.Text;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>
/// All processes of one scenario, found by an environment variable that children inherit.
/// This includes the servers of <c>divco run</c> and processes whose parent was killed.
/// </summary>
/// <param name="scenarioFolder">
/// A process in this folder also counts if it has no variables. Redis overwrites them with the title of its process.
/// </param>
internal sealed class MarkedProcesses(string scenarioFolder)
{
    private const string Variable = "DIVCO_SCENARIO";

    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(15);

    /// <summary>tests/processor_time.py reads the name of the class.</summary>
    private readonly string _value = $"{TestContext.Current.TestClass?.TestClassName} {Guid.NewGuid():N}";

    public KeyValuePair<string, string> Mark => new(Variable, _value);

    /// <summary>Returns the IDs of running processes of <paramref name="program"/> whose command line contains all the given arguments.</summary>
    public IReadOnlyList<int> Running(string program, params string[] arguments) =>
        [
            .. Ids()
                .Where(id =>
                    Read(id, "cmdline") is [var file, ..] words
                    && Path.GetFileName(file) == program
                    && !arguments.Except(words).Any()
                ),
        ];

    /// <summary>Returns the IDs of running processes with the name that top shows. Children are called divco-child.</summary>
    public IReadOnlyList<int> Named(string name) => [.. Ids().Where(id => Read(id, "comm").Contains($"{name}\n"))];

    /// <summary>Returns the IDs of running servers whose command line contains all the given arguments.</summary>
    public IReadOnlyList<int> Servers(params string[] arguments) => Running("divco", ["--no-restart", .. arguments]);

    /// <summary>Returns the environment with which a process started, as lines such as <c>HOME=/root</c>.</summary>
    public static IReadOnlyList<string> VariablesOf(int id) => Read(id, "environ");

    /// <summary>Asks the calls that hosts run to end, and gives them a while. A kill would cost their hosts.</summary>
    public async Task StopHosted()
    {
        var hosted = Running("divco").Where(id => Hosts.Find(id) is not null).ToList();
        foreach (var id in hosted)
        {
            Signals.Send(id, Signal.Continue);
            Signals.Send(id, Signal.Terminate);
        }

        var started = Stopwatch.GetTimestamp();
        while (hosted.Exists(id => Hosts.Find(id) is not null) && Stopwatch.GetElapsedTime(started) < _grace)
        {
            await Task.Delay(TimeSpan.FromMilliseconds(50));
        }
    }

    public void KillAll()
    {
        foreach (var id in Ids())
        {
            Signals.Send(id, Signal.Kill);
        }
    }

    /// <summary>Kills processes until none is left. A killed process finishes its system call, which may create a file or a child.</summary>
    public Task KillAllAndWait() =>
        Deadline.Until(
            "the processes of the scenario to end",
            () =>
            {
                KillAll();
                return !Ids().Any();
            },
            instead: () => $"these are left: {string.Join(", ", Ids())}"
        );

    private IEnumerable<int> Ids() =>
        Directory
            .EnumerateDirectories("/proc")
            .Select(folder =>
                int.TryParse(Path.GetFileName(folder), NumberStyles.None, CultureInfo.InvariantCulture, out var id)
                    ? id
                    : 0
            )
            .Where(id => id > 0 && BelongsToScenario(id));

    private bool BelongsToScenario(int id)
    {
        var variables = VariablesOf(id);
        return variables.Any(line => line.Contains('=', StringComparison.Ordinal))
            ? variables.Contains($"{Variable}={_value}")
            : WorkingDirectoryOf(id) == scenarioFolder;
    }

    private static string? WorkingDirectoryOf(int id)
    {
        try
        {
            return new DirectoryInfo($"/proc/{id}/cwd").LinkTarget;
        }
        catch (Exception gone) when (gone is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static string[] Read(int id, string file)
    {
        try
        {
            return Encoding
                .UTF8.GetString(File.ReadAllBytes($"/proc/{id}/{file}"))
                .Split('\0', StringSplitOptions.RemoveEmptyEntries);
        }
        catch (Exception gone) when (gone is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }
}
