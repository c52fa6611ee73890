using DivCo.EndToEnd.Tests.Processes;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests;

/// <summary>
/// Environment of one test, with its own folder, servers and commands. Disposing the scenario ends all its servers and commands. Example:
/// <code>
/// await using var scenario = new Scenario();
/// var north = await scenario.Server("north", devices: 1);
/// var south = await scenario.Server("south", devices: 1);
/// var sweep = await scenario.Submit(spec);
/// await sweep.WaitForStep(step: 20);
/// await north.Kill();
/// await sweep.WaitForSuccess();
/// </code>
/// </summary>
internal sealed class Scenario : IAsyncDisposable
{
    private const int ShownLines = 100;

    /// <summary>Commands that compute nothing. On null GPUs, they would get no warm host.</summary>
    private static readonly string[] _clients = ["board", "devices", "get", "stop", "submit", "why"];

    /// <summary>Commands that turn to the usual address unless they get a server or a folder. The developer may have a real server there.</summary>
    private static readonly string[] _readers = ["delete", "extend", "generate", "get", "list", "logs", "why"];

    private readonly TemporaryFolder _folder = new();
    private readonly MarkedProcesses _processes;
    private readonly List<DivcoProcess> _started = [];
    private readonly List<Server> _servers = [];
    private readonly HashSet<string> _gpuVariables = [];

    public Scenario() => _processes = new MarkedProcesses(Folder);

    /// <summary>The scenario whose servers this one uses: see <see cref="SharedServers"/>. Null if it starts its own.</summary>
    public Scenario? Host { get; init; }

    /// <summary>Folder for all files of the scenario. Commands run in this folder.</summary>
    public string Folder => _folder.Path;

    /// <summary>Data folder of all servers.</summary>
    public string Data => Host?.Data ?? Path.Combine(Folder, "data");

    /// <summary>
    /// True if servers choose the folder of their records themselves, as with <c>divco serve</c>, instead of using <see cref="Data"/>.
    /// </summary>
    public bool ServersFindRecords { get; init; }

    /// <summary>Results folder of all servers and commands.</summary>
    public string Results => Host?.Results ?? Path.Combine(Folder, "results");

    /// <summary>Environment variables of all processes, in addition to those of the tests.</summary>
    public Dictionary<string, string> Environment { get; } = Hosts.ListVariables();

    /// <summary>Token of the scenario's clients, and the certificate authority that they trust. Null if the servers need neither.</summary>
    public Identity? Identity { get; set; }

    /// <summary>A command that runs the servers from now on, such as one that changes the user. Empty to start them directly.</summary>
    public string[] ServerLauncher { get; set; } = [];

    /// <summary>Every server started so far, including killed ones.</summary>
    public IReadOnlyList<Server> Servers => Host?.Servers ?? _servers;

    /// <summary>All processes of the scenario, including those started by its commands.</summary>
    public MarkedProcesses Processes => _processes;

    /// <summary>What the null GPUs of all processes have logged so far.</summary>
    public NullGpuLog GpuLog => NullGpuLog.Read(Environment["NULLGPU_LOG"]);

    /// <summary>Gives null GPUs to all processes that start from now on, except clients. Skips the test if this machine can't have them.</summary>
    public void UseNullGpus(int count)
    {
        Assert.SkipWhen(NullGpus.Missing is not null, NullGpus.Missing ?? "");
        var log = Directory.CreateDirectory(Path.Combine(Folder, "null-gpu")).FullName;
        foreach (var (name, value) in NullGpus.Variables(count, log))
        {
            Environment[name] = value;
            _gpuVariables.Add(name);
        }
    }

    /// <summary>Writes a file into the scenario's folder and returns its path.</summary>
    public string Write(string name, string text)
    {
        var path = Path.Combine(Folder, name);
        File.WriteAllText(path, text);
        return path;
    }

    /// <summary>Starts a server with CPU devices and waits until it's ready.</summary>
    public async Task<Server> Server(
        string name,
        int devices = 1,
        NetworkNode? node = null,
        string? kill = null,
        params string[] options
    )
    {
        var server = new Server(this, name, devices, node, options);
        _servers.Add(server);
        await server.Start(kill);
        return server;
    }

    /// <summary>Returns the standard error of all processes with this name, line by line.</summary>
    public IEnumerable<string> ErrorLines(string name) =>
        _started.Where(process => process.Name == name).SelectMany(process => process.Errors.Lines);

    /// <summary>Starts a divco command, such as <c>Divco("run", "sweep.yaml")</c>, in the background.</summary>
    public DivcoProcess Divco(params string[] arguments)
    {
        var environment = ListVariables();
        var command = arguments.FirstOrDefault();

        // A client that checks a loop starts its Python, which may need the null GPUs' libraries.
        if (_clients.Contains(command) && !arguments.Contains("--here") && !environment.ContainsKey("DIVCO_PYTHON"))
        {
            environment = environment.Where(variable => !IsForGpus(variable.Key)).ToDictionary();
        }

        var hasPlace = environment.ContainsKey("DIVCO_SERVER") || arguments.Intersect(["--server", "--results"]).Any();
        if (_readers.Contains(command) && !hasPlace && _processes.Running("divco", "run").Count == 0)
        {
            arguments = [.. arguments, "--results", Results];
        }

        return Launch($"divco {command}", Installation.Divco, arguments, environment);

        bool IsForGpus(string name) =>
            _gpuVariables.Contains(name) || name.StartsWith("NULLGPU_", StringComparison.Ordinal);
    }

    /// <summary>Runs a divco command to its end.</summary>
    public async Task<CommandResult> Run(params string[] arguments)
    {
        var process = Divco(arguments);
        var exitCode = await process.WaitForExit(Deadline.Training);
        return new CommandResult(exitCode, process.Output.Text, process.Errors.Text);
    }

    /// <summary>Submits a YAML spec with <c>divco submit</c> and returns the sweep.</summary>
    public async Task<SweepDriver> Submit(string spec, params string[] options)
    {
        var file = Write($"{Guid.NewGuid():N}.yaml", spec);

        // Most scenarios compare trainings, so each gets its own sweep, even if an equal one is running.
        string[] id = options.Intersect(["--id", "--resume"]).Any() ? [] : ["--id", Formats.SweepId.Create("sweep")];
        var submitted = await Run(["submit", file, "--output", "json", .. id, .. options]);
        submitted.MustSucceed();
        return new SweepDriver(this, submitted.Json.GetProperty("id").GetString()!);
    }

    /// <summary>Returns where the grains and devices of a sweep are, according to the logs of the servers that the scenario started.</summary>
    public PlacementFinder FindPlacement(string sweep) =>
        new(sweep, () => _servers.ToDictionary(server => server.Name, server => ErrorLines(server.Name)));

    /// <summary>Returns an existing sweep, such as one that <c>divco run</c> submitted.</summary>
    public SweepDriver Sweep(string id) => new(this, id);

    /// <summary>Starts any program, on a node of a test network or, if <paramref name="node"/> is null, on this machine.</summary>
    public DivcoProcess Start(
        string name,
        string program,
        IEnumerable<string> arguments,
        NetworkNode? node = null,
        params IEnumerable<KeyValuePair<string, string>> variables
    )
    {
        var environment = ListVariables();
        foreach (var (key, value) in variables)
        {
            environment[key] = value;
        }

        return node is null
            ? Launch(name, program, arguments, environment)
            : Launch(name, Network.Ip, ["netns", "exec", node.Namespace, program, .. arguments], environment);
    }

    public async ValueTask DisposeAsync()
    {
        await _processes.StopHosted();
        await _processes.KillAllAndWait();

        // The test's result isn't known yet. xUnit shows this output only if the test fails.
        foreach (var process in _started.Concat(Host?._started ?? []))
        {
            var lastLines = string.Join('\n', process.Errors.Lines.TakeLast(ShownLines));
            TestContext.Current.TestOutputHelper?.WriteLine($"{process.Name} wrote to standard error:\n{lastLines}");
        }

        _servers.ForEach(server => server.Dispose());
        _started.ForEach(process => process.Dispose());
        _folder.Dispose();
    }

    private Dictionary<string, string> ListVariables()
    {
        var environment = new Dictionary<string, string>(Environment) { [_processes.Mark.Key] = _processes.Mark.Value };
        if (Servers.FirstOrDefault(server => server.IsServing) is { } serving)
        {
            environment["DIVCO_SERVER"] = serving.Address.ToString();
        }

        foreach (var (key, value) in Identity?.Variables ?? [])
        {
            environment[key] = value;
        }

        return environment;
    }

    private DivcoProcess Launch(
        string name,
        string program,
        IEnumerable<string> arguments,
        Dictionary<string, string> environment
    )
    {
        var process = new DivcoProcess(name, program, arguments, environment, Folder);
        _started.Add(process);
        return process;
    }
}
