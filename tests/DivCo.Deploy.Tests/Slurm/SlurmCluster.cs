using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests.Slurm;

/// <summary>A real Slurm with the nodes north and south, and an ordinary user whose home folder they share.</summary>
internal sealed class SlurmCluster : IAsyncDisposable
{
    private const int CannotRun = 77;

    private readonly TemporaryFolder _folder = new();
    private readonly DivcoProcess _daemons;

    public SlurmCluster() => _daemons = Start(Source.PathOf("tests/DivCo.Deploy.Tests/Slurm/start"), _folder);

    /// <summary>Waits until jobs can start. Skips the test if this machine can't run Slurm.</summary>
    public async Task WaitUntilReady()
    {
        await Deadline.Until(
            "Slurm to start",
            () => _daemons.HasExited || _daemons.Output.Lines.Contains("ready"),
            Deadline.Training,
            _daemons.ToString
        );
        if (_daemons.HasExited)
        {
            Assert.True(await _daemons.WaitForExit() == CannotRun, $"{_daemons}");
            Assert.Skip(_daemons.Output.Text);
        }
    }

    /// <summary>Returns the path of a file in the user's home folder.</summary>
    public string PathOf(string file) => Path.Combine(_folder, "home", file);

    /// <summary>Starts a shell command in the user's home folder on the login node.</summary>
    public DivcoProcess StartAsUser(string command) => Start($"{_folder}/as-user", "sh", "-c", command);

    /// <summary>Runs a shell command that must succeed, and returns its output.</summary>
    public async Task<string> AsUser(string command)
    {
        using var process = StartAsUser(command);
        Assert.True(await process.WaitForExit(Deadline.Training) == 0, $"{command}: {process}");
        return process.Output.Text;
    }

    /// <inheritdoc cref="AsUser"/>
    public Task<string> AsRoot(string command) => Tool.Run($"{_folder}/as-root", ["sh", "-c", command]);

    public async ValueTask DisposeAsync()
    {
        // The output ends when the last process of the namespace is gone.
        _daemons.Send(Signal.Kill);
        await _daemons.WaitForExit();
        _daemons.Dispose();
        if (TestContext.Current.TestState?.Result == TestResult.Failed)
        {
            TestContext.Current.TestOutputHelper?.WriteLine($"The results and logs are in {_folder}");
            return;
        }

        _folder.Dispose();
    }

    private DivcoProcess Start(string program, params string[] arguments) =>
        new(Path.GetFileName(program), program, arguments, new Dictionary<string, string>(), _folder);
}
