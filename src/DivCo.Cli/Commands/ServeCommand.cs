using System.CommandLine;
using System.Diagnostics;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco serve</c>: runs divco-server in the foreground, and passes on its options and its exit code. With a special exit code, the server asks to
/// be started again.
/// </summary>
internal static class ServeCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var server = ServerExecutable.Find(arguments.GetValue(Arguments.ServerPath));
        var clock = Stopwatch.StartNew();
        List<TimeSpan> restarts = [];
        while (true)
        {
            var code = await ForegroundProcess.RunAsync(
                server,
                [.. arguments.UnmatchedTokens, "--parent-pid", $"{Environment.ProcessId}"],
                cancel
            );
            restarts.Add(clock.Elapsed);
            if ((int)code != ServerExitCode.Restart || cancel.IsCancellationRequested)
            {
                return code;
            }

            if (!RestartPolicy.Allows(restarts))
            {
                terminal.WriteError(
                    $"the server asked for a restart {RestartPolicy.MaxCrashes} times within {RestartPolicy.Window.TotalSeconds} s, so it isn't started again"
                );
                return code;
            }

            terminal.WriteError("starting the server again");
        }
    }
}
