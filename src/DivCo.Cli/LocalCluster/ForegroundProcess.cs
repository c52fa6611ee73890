using System.Diagnostics;
using DivCo.Cli.Output;
using DivCo.Platform;

namespace DivCo.Cli.LocalCluster;

/// <summary>Runs a server in the foreground, so that it reads from and writes to the same terminal.</summary>
internal static class ForegroundProcess
{
    /// <summary>Runs the program and returns its exit code. When cancelled, sends SIGTERM. Kills the program if it takes longer than a server may.</summary>
    /// <param name="wait">Waits until the process has exited. Null to do nothing else meanwhile.</param>
    public static async Task<ExitCode> RunAsync(
        string executable,
        IEnumerable<string> arguments,
        CancellationToken cancel,
        Func<Process, Task>? wait = null
    )
    {
        using var process = Process.Start(
            new ProcessStartInfo(Programs.Locate(executable), arguments) { UseShellExecute = false }
        )!;
        try
        {
            await (wait?.Invoke(process) ?? process.WaitForExitAsync(cancel));
        }
        catch (OperationCanceledException)
        {
            await Signals.StopAsync(process, ServerShutdown.Longest);
        }

        return process.HasExited ? (ExitCode)process.ExitCode : ExitCode.Failed;
    }
}
