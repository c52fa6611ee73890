using System.ComponentModel;
using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>A real process. Tests can read its output and send signals to it.</summary>
internal sealed class DivcoProcess : IDisposable
{
    private readonly Process _process;
    private readonly PeriodicTimer _progressTimer = new(TimeSpan.FromSeconds(1));

    public DivcoProcess(
        string name,
        string program,
        IEnumerable<string> arguments,
        IReadOnlyDictionary<string, string> environment,
        string folder
    )
    {
        Name = name;
        // A shell makes background processes ignore SIGINT, and processes started by the tests would inherit that. So env restores the default.
        var start = new ProcessStartInfo("env", ["--default-signal=INT", program, .. arguments])
        {
            WorkingDirectory = folder,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (var (key, value) in environment)
        {
            start.Environment[key] = value;
        }

        _process = Process.Start(start)!;
        _process.OutputDataReceived += (_, output) => Output.Add(output.Data);
        _process.ErrorDataReceived += (_, output) => Errors.Add(output.Data);
        var noteProgress = Deadline.TrackProgress();
        _process.OutputDataReceived += (_, _) => noteProgress();
        _process.ErrorDataReceived += (_, _) => noteProgress();
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
        _process.StandardInput.Close();
        _ = WatchProcessorTime(Id, noteProgress);
    }

    /// <summary>Name of the process in messages.</summary>
    public string Name { get; }

    public int Id => _process.Id;

    public bool HasExited => _process.HasExited;

    /// <summary>Standard output.</summary>
    public ProcessOutput Output { get; } = new();

    /// <summary>Standard error.</summary>
    public ProcessOutput Errors { get; } = new();

    public void Send(Signal signal) => Signals.Send(Id, signal);

    /// <summary>Kills the process with SIGKILL and waits until it has exited. Its children may live on and keep its output open.</summary>
    public Task Kill()
    {
        Send(Signal.Kill);
        return Deadline.Until($"{Name} to be gone", () => HasExited && Hosts.Find(Id) is null);
    }

    /// <summary>
    /// Waits for the end of the process and of its output. Returns the exit code, or 128 plus the number of the signal that ended the process.
    /// </summary>
    public async Task<int> WaitForExit(TimeSpan? within = null)
    {
        var exit = _process.WaitForExitAsync(TestContext.Current.CancellationToken);
        await Deadline.Until($"{Name} (process {Id}) to end", () => exit.IsCompleted, within, ToString);
        await exit;
        return _process.ExitCode;
    }

    /// <summary>Waits for a line of standard output or error that contains <paramref name="text"/>, and returns it.</summary>
    public Task<string> WaitForLine(string text, TimeSpan? within = null) =>
        Deadline.Until(
            $"{Name} to say '{text}'",
            () => Task.FromResult(Find(text) ?? (HasExited ? Find(text) ?? throw Ended(text) : null)),
            within,
            ToString
        );

    public override string ToString() =>
        $"{Name} (process {Id}, {(HasExited ? $"ended with {_process.ExitCode}" : "running")}) wrote:\n{Output.Text}\n{Errors.Text}";

    public void Dispose()
    {
        if (!HasExited)
        {
            Send(Signal.Kill);
        }

        _progressTimer.Dispose();
        _process.Dispose();
    }

    /// <summary>Returns the whole processor seconds that a process has used. Null if it has ended.</summary>
    private static int? ReadProcessorSeconds(int id)
    {
        try
        {
            using var process = Process.GetProcessById(id);
            return (int)process.TotalProcessorTime.TotalSeconds;
        }
        catch (Exception e) when (e is ArgumentException or InvalidOperationException or Win32Exception)
        {
            return null;
        }
    }

    /// <summary>A process may work in silence, as a new server does while it compiles the code for its first call.</summary>
    private async Task WatchProcessorTime(int id, Action noteProgress)
    {
        var noted = 0;
        while (await _progressTimer.WaitForNextTickAsync() && ReadProcessorSeconds(Hosts.Find(id) ?? id) is { } seconds)
        {
            if (seconds != noted)
            {
                noted = seconds;
                noteProgress();
            }
        }
    }

    private string? Find(string text) =>
        Output.Lines.Concat(Errors.Lines).FirstOrDefault(line => line.Contains(text, StringComparison.Ordinal));

    private InvalidOperationException Ended(string text) => new($"{Name} ended without saying '{text}'. {this}");
}
