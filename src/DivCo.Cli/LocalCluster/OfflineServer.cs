using System.Diagnostics;
using DivCo.Cli.Output;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// Runs divco-server for a single task, without a cluster. divco does this for tasks that it can't do itself, such as reading images and networks.
/// </summary>
internal static class OfflineServer
{
    private static readonly TimeSpan _shutdownTimeout = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Runs divco-server until it exits. Calls <paramref name="output"/> for each line of its standard output, and <paramref name="error"/> for each
    /// line of its standard error.
    /// </summary>
    /// <param name="input">Text for its standard input. Null for none.</param>
    public static async Task<ExitCode> RunAsync(
        string executable,
        IEnumerable<string> arguments,
        string? input,
        Action<string> output,
        Action<string> error,
        CancellationToken cancel
    )
    {
        var start = new ProcessStartInfo(executable, arguments)
        {
            RedirectStandardInput = input is not null,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        using var process = Process.Start(start)!;
        try
        {
            if (input is not null)
            {
                await WriteAsync(process.StandardInput, input);
            }

            await Task.WhenAll(
                ForwardLinesAsync(process.StandardOutput, output, cancel),
                ForwardLinesAsync(process.StandardError, error, cancel),
                process.WaitForExitAsync(cancel)
            );
            return process.ExitCode == 0 ? ExitCode.Ok
                : process.ExitCode == 2 ? ExitCode.Usage
                : ExitCode.Failed;
        }
        catch (OperationCanceledException)
        {
            // Don't kill the process at once, so that it can save its progress.
            Signals.Terminate(process.Id);
            await process
                .WaitForExitAsync(CancellationToken.None)
                .WaitAsync(_shutdownTimeout, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }
        finally
        {
            process.Kill(entireProcessTree: true); // no effect if the process has already exited
        }
    }

    private static async Task WriteAsync(StreamWriter to, string input)
    {
        try
        {
            await to.WriteAsync(input);
            to.Close();
        }
        catch (IOException)
        {
            // The process exited before it read its input. Ignore this, because the process has already printed the reason.
        }
    }

    private static async Task ForwardLinesAsync(StreamReader from, Action<string> to, CancellationToken cancel)
    {
        while (await from.ReadLineAsync(cancel) is { } line)
        {
            to(line);
        }
    }
}
