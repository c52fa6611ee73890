namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// A <c>divco run</c> command in the background. Tests can find each of its server processes. The command restarts servers that exit.
/// </summary>
internal sealed class LocalRun
{
    private static readonly TimeSpan _longTraining = TimeSpan.FromMinutes(15);

    private readonly Scenario _scenario;
    private readonly DivcoProcess _command;
    private readonly string[] _servers;

    public LocalRun(Scenario scenario, string spec, string id, int processes)
    {
        _scenario = scenario;
        _servers = [.. Enumerable.Range(0, processes).Select(i => $"silo-{i}")];
        _command = scenario.Divco(
            "run",
            scenario.Write("sweep.yaml", spec),
            "--id",
            id,
            "--processes",
            $"{processes}",
            "--devices",
            "cpu:1",
            "--results",
            scenario.Results,
            "--output",
            "json"
        );
        Placements = new(id, () => _servers.ToDictionary(server => server, Log));
    }

    public PlacementFinder Placements { get; }

    public bool HasEnded => _command.HasExited;

    /// <summary>Complete output of the command. Null while it runs.</summary>
    public string? LastWords => HasEnded ? $"{_command}" : null;

    /// <summary>Returns the process ID of a server. Null between its exit and its restart.</summary>
    public int? ProcessOf(string server) => _scenario.Processes.Servers("--name", server) is [var id] ? id : null;

    /// <summary>Waits for the command to end. The limit allows for a long training run on a busy machine.</summary>
    public async Task<CommandResult> End()
    {
        var exitCode = await _command.WaitForExit(_longTraining);
        return new CommandResult(exitCode, _command.Output.Text, _command.Errors.Text);
    }

    public override string ToString() =>
        $"{_command}\n{string.Join('\n', _servers.SelectMany(server => Log(server).TakeLast(40)))}";

    private IEnumerable<string> Log(string server)
    {
        var file = Path.Combine(_scenario.Results, ".divco", "logs", $"{server}.log");
        return File.Exists(file) ? File.ReadLines(file) : [];
    }
}
