using System.Diagnostics;
using DivCo.Cli.Output;

namespace DivCo.Cli.LocalCluster;

/// <summary>Runs another program of DivCo in the foreground, so that it reads from and writes to the same terminal.</summary>
internal static class ForegroundProcess
{
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(30);

    /// <summary>Runs the program and returns its exit code. When cancelled, sends SIGTERM. If the program is still running 30 s later, kills it.</summary>
    public static async Task<ExitCode> RunAsync(
        string executable,
        IEnumerable<string> arguments,
        CancellationToken cancel
    )
    {
        using var process = Process.Start(new ProcessStartInfo(executable, arguments) { UseShellExecute = false })!;
        try
        {
            await process.WaitForExitAsync(cancel);
        }
        catch (OperationCanceledException)
        {
            Signals.Terminate(process.Id);
            using var timeout = new CancellationTokenSource(ShutdownTimeout);
            try
            {
                await process.WaitForExitAsync(timeout.Token);
            }
            catch (OperationCanceledException)
            {
                process.Kill(entireProcessTree: true);
                await process.WaitForExitAsync(CancellationToken.None);
            }
        }

        return (ExitCode)process.ExitCode;
    }
}
