using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Threading.Channels;

namespace DivCo.Cluster.Tests.Server;

/// <summary>This test program, started again in another role. Tests read its output line by line and send it signals.</summary>
internal sealed class ChildProcess : IDisposable
{
    private const int Stop = 19;
    private const int Continue = 18;
    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(60);
    private readonly Process _process;
    private readonly Channel<string> _lines = Channel.CreateUnbounded<string>();
    private readonly List<string> _errors = [];

    public ChildProcess(params string[] arguments)
    {
        _process = Process.Start(
            new ProcessStartInfo(Environment.ProcessPath!, arguments)
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            }
        )!;
        _process.OutputDataReceived += (_, output) =>
            _ = output.Data is null ? _lines.Writer.TryComplete() : _lines.Writer.TryWrite(output.Data);
        _process.ErrorDataReceived += (_, output) =>
        {
            lock (_errors)
            {
                _errors.Add(output.Data ?? "");
            }
        };
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    public async Task<string> ReadLine()
    {
        using var deadline = new CancellationTokenSource(Deadline);
        try
        {
            return await _lines.Reader.ReadAsync(deadline.Token);
        }
        catch (Exception reason) when (reason is OperationCanceledException or ChannelClosedException)
        {
            throw new InvalidOperationException(
                $"Process {_process.Id} gave no line of output within {Deadline}. Its errors: {Errors}",
                reason
            );
        }
    }

    /// <summary>Returns the next line of output. Null if there is none yet.</summary>
    public string? TryReadLine() => _lines.Reader.TryRead(out var line) ? line : null;

    /// <summary>Closes the standard input, which asks the process to exit.</summary>
    public void Release() => _process.StandardInput.Close();

    public async Task<int> WaitForExit()
    {
        await _process.WaitForExitAsync().WaitAsync(Deadline);
        return _process.ExitCode;
    }

    /// <summary>Kills the process with SIGKILL and waits until it has exited.</summary>
    public async Task Kill()
    {
        _process.Kill();
        await WaitForExit();
    }

    public void Pause() => Assert.Equal(0, Signal(_process.Id, Stop));

    public void Resume() => Assert.Equal(0, Signal(_process.Id, Continue));

    public string Errors
    {
        get
        {
            lock (_errors)
            {
                return string.Join('\n', _errors);
            }
        }
    }

    public void Dispose()
    {
        _process.Kill();
        _process.Dispose();
    }

    [DllImport("libc", EntryPoint = "kill")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Signal(int process, int signal);
}
