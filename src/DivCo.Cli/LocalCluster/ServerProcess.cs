using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Supervision;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cli.LocalCluster;

/// <summary>The reason why a server process exited although it was still needed.</summary>
internal sealed class ServerEndedException(string message, int exitCode) : Exception(message)
{
    public int ExitCode { get; } = exitCode;
}

/// <summary>
/// The process of a server, which writes its output to a log file. It exits when divco exits. Ctrl-C doesn't reach it, so that divco can first stop the
/// sweep.
/// </summary>
/// <param name="logStart">Length of the log before this process started.</param>
internal sealed class ServerProcess(LocalServerOptions options, Process process, long logStart) : IDisposable
{
    /// <summary>The option with which <c>divco serve</c> is a server itself, instead of supervising one.</summary>
    public const string NoRestart = "--no-restart";

    // A shell sends the server's output to the log file, so that the log is complete even if divco is killed. With exec, the server replaces the shell.
    // With setsid, the server doesn't get the terminal's Ctrl-C. It ignores the warnings that Slurm may send to all processes of a job.
    private const string Launch =
        """log=$1; shift; trap '' USR1 USR2; command -v setsid >/dev/null && set -- setsid "$@"; exec "$@" >>"$log" 2>&1 </dev/null""";

    private static readonly TimeSpan ReadyTimeout = TimeSpan.FromSeconds(120);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(20);

    public static ServerProcess Start(LocalServerOptions options)
    {
        // Without this folder, the server could never report that it's ready.
        Directory.CreateDirectory(Path.GetDirectoryName(options.ReadyFile)!);
        Deletion.Delete(new WorkingFile(options.ReadyFile));
        if (!File.Exists(options.LogFile))
        {
            PrivateLog.Open(options.LogFile).Dispose();
        }

        var logStart = new FileInfo(options.LogFile).Length;
        string[] arguments =
        [
            "-c",
            Launch,
            "divco",
            options.LogFile,
            options.Executable ?? ChildProcess.Program,
            "serve",
            NoRestart,
            "--name",
            options.Name,
            "--results",
            options.Folder.Path,
            "--devices",
            options.ChooseDevices?.Invoke().ToString() ?? options.Devices,
            "--api-port",
            $"{options.ApiPort}",
            "--exchange-port",
            $"{options.ExchangePort}",
            "--silo-port",
            "0",
            "--gateway-port",
            "0",
            "--admin-port",
            "0",
            "--ready-file",
            options.ReadyFile,
            "--run",
            options.Folder.Run.Root,
            .. options.Folder.Records is { } records ? ["--records", records] : (string[])[],
            "--parent-pid",
            $"{Environment.ProcessId}",
            .. options.StopAfterStep is { } last ? ["--stop-after-step", $"{last}"] : (string[])[],
            .. options.Code.Hashes is [_, ..] hashes ? ["--allowed-modules", string.Join(',', hashes)] : (string[])[],
            .. options.ExtraArguments,
        ];
        var start = new ProcessStartInfo("/bin/sh", arguments) { UseShellExecute = false };

        // A run has its own records, even if the user has set a place for those of other servers.
        foreach (var name in (string[])["RECORDS", "REDIS", "REDIS_USER", "REDIS_PASSWORD_FILE", "REDIS_CA"])
        {
            start.Environment.Remove($"DIVCO_SERVER_{name}");
        }

        // The results may have a stranger's sweep, whose code must not run.
        start.Environment.Remove("DIVCO_SERVER_ALLOW_CODE");

        // A run trains with the Python and the user that have checked its step.
        start.Environment.Remove("DIVCO_SERVER_PYTHON");
        start.Environment.Remove("DIVCO_SERVER_PYTHON_USER");
        TrainingHalf.Of(options.Code.Runtime).PrepareServer(start);

        if (options.KillPoint is { } point)
        {
            start.Environment["DIVCO_FAULT_KILL"] = point;
        }

        return new(options, Process.Start(start)!, logStart);
    }

    /// <summary>Waits until the server has joined the cluster and is ready.</summary>
    /// <param name="report">Gets the lines in which the server names a slow phase of its start.</param>
    /// <returns>The address of its API. For a server without an API, that of its admin port.</returns>
    /// <exception cref="ServerEndedException">The server exited, or wasn't ready in time. The message contains the last lines of its log.</exception>
    public async Task<Uri> WaitUntilReadyAsync(Action<string> report, CancellationToken cancel)
    {
        var start = Stopwatch.GetTimestamp();
        HashSet<string> reported = [];
        while (Stopwatch.GetElapsedTime(start) < ReadyTimeout)
        {
            if (process.HasExited)
            {
                throw CreateEndedException(
                    $"server {options.Name} {DescribeExit(process.ExitCode)} while starting",
                    process.ExitCode
                );
            }

            if (File.Exists(options.ReadyFile))
            {
                var ready = ReadyNote.Read(options.ReadyFile);
                return ready?.Api
                    ?? ready?.Admin
                    ?? throw new InvalidDataException($"{options.ReadyFile} has no address");
            }

            var slowPhases = ReadLastLogLines()
                .Where(line => line.StartsWith(StartProgress.Prefix, StringComparison.Ordinal));
            foreach (var line in slowPhases.Where(reported.Add))
            {
                report($"server {options.Name} is {line}");
            }

            await Task.Delay(Poll, cancel);
        }

        throw CreateEndedException(
            $"server {options.Name} was not ready after {ReadyTimeout.TotalSeconds} s",
            (int)ExitCode.Failed
        );
    }

    /// <summary>Waits until the process has exited, and returns the reason.</summary>
    public async Task<ServerEndedException> WaitForExitAsync(CancellationToken cancel)
    {
        var probe = new LivenessProbe(ServerCommand.Configure([]).Settings.StallMinutes);
        var wasKilled = await probe.WaitForExitAsync(process, options.ReadyFile, options.Folder.Path, cancel);
        var end = wasKilled ? probe.Verdict : DescribeExit(process.ExitCode);
        return CreateEndedException($"server {options.Name} {end}", process.ExitCode);
    }

    /// <inheritdoc cref="Signals.StopAsync"/>
    public Task StopAsync(TimeSpan grace) => Signals.StopAsync(process, grace);

    public void Dispose() => process.Dispose();

    /// <summary>Completes a sentence that starts with the server.</summary>
    public static string DescribeExit(int code)
    {
        const int Killed = 128 + 9;
        return code == Killed
            ? $"exited with code {code} (killed, most likely out of memory: the limit of main memory is {HostMemory.Bytes >> 20} MiB)"
            : $"exited with code {code}";
    }

    private ServerEndedException CreateEndedException(string what, int exitCode)
    {
        var lastLines = string.Concat(ReadLastLogLines().Select(line => $"\n  {line}"));
        return new($"{what}; log: {options.LogFile}{lastLines}", exitCode);
    }

    /// <summary>Returns the last lines that this process wrote to the log.</summary>
    private string[] ReadLastLogLines()
    {
        const int MaxLines = 12;
        const int MaxBytes = 8192;
        if (!File.Exists(options.LogFile))
        {
            return [];
        }

        using var log = new FileStream(options.LogFile, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        log.Position = Math.Max(Math.Min(logStart, log.Length), log.Length - MaxBytes);

        // The log may be a device that never ends.
        var bytes = new byte[MaxBytes];
        var text = Encoding.UTF8.GetString(bytes, 0, log.Read(bytes));
        return [.. text.Split('\n', StringSplitOptions.RemoveEmptyEntries).TakeLast(MaxLines)];
    }
}

internal static class Signals
{
    /// <summary>Sends SIGTERM to a process. If it's still running after the grace period, kills it.</summary>
    public static async Task StopAsync(Process process, TimeSpan grace)
    {
        using var timeout = new CancellationTokenSource(grace);
        try
        {
            _ = process.Signal(PosixSignal.SIGTERM);
            await process.WaitForExitAsync(timeout.Token);
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);

            // A process that hangs in a GPU's driver may outlive even this signal.
            await process.WaitForExitAsync(CancellationToken.None).EndsWithin(ServerShutdown.Leave);
        }
    }
}
