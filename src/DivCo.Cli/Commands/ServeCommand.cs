using System.CommandLine;
using System.CommandLine.Parsing;
using System.Diagnostics;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Server;
using DivCo.Cluster.Supervision;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco serve</c>: runs a server in the foreground.</summary>
internal static class ServeCommand
{
    public static readonly Option<bool> NoRestart = new(ServerProcess.NoRestart)
    {
        Description =
            $"If only a new process can continue, exit with code {ServerExitCode.Restart} or {ServerExitCode.OrderlyRestart} instead of starting one; for systemd and Kubernetes",
    };

    public static readonly Option<bool> PrintConfig = new("--print-config")
    {
        Description = "Show every setting and where it comes from, and exit",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        if (arguments.GetValue(PrintConfig))
        {
            var configuration = ServerCommand.Configure(arguments);
            terminal.Out.WriteLine(configuration.Print());
            _ = ServerCommand.Resolve(configuration, isForHere: false);
            return ExitCode.Ok;
        }

        if (!arguments.GetValue(NoRestart))
        {
            var scratch = Directory.CreateTempSubdirectory("divco-serve-").FullName;
            try
            {
                return await SuperviseAsync(arguments, scratch, terminal, cancel);
            }
            finally
            {
                Deletion.Delete(new WorkingFolder(scratch));
            }
        }

        using var progress = new StartProgress("looking for its devices, folders and ports");
        var options = ServerCommand.Resolve(ServerCommand.Configure(arguments), isForHere: true);
        return (ExitCode)await Server.Run(options, progress, cancel);
    }

    /// <summary>Runs the server in a child process, and starts it again whenever its exit code asks for that, or it no longer answers.</summary>
    /// <param name="scratch">A folder for the file with the server's address, unless the user has named a file.</param>
    private static async Task<ExitCode> SuperviseAsync(
        ParseResult arguments,
        string scratch,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var server = arguments.GetValue(Arguments.ServerPath) ?? ChildProcess.Program;
        var hasParent = arguments.GetResult("--parent-pid") is OptionResult { Implicit: false };
        string[] parent = hasParent ? [] : ["--parent-pid", $"{Environment.ProcessId}"];
        var settings = ServerCommand.Configure(arguments).Settings;
        var named = settings.ReadyFile;
        var readyFile = string.IsNullOrEmpty(named) ? Path.Combine(scratch, "ready.json") : named;
        string[] ready = named is null ? ["--ready-file", readyFile] : [];
        string[] words = [.. arguments.Tokens.Select(token => token.Value), NoRestart.Name, .. parent, .. ready];
        var clock = Stopwatch.StartNew();
        var policy = new RestartPolicy();
        var probe = new LivenessProbe(settings.StallMinutes);
        while (true)
        {
            var wasKilled = false;
            var code = await ForegroundProcess.RunAsync(server, words, cancel, async process =>
                wasKilled = await probe.WaitForExitAsync(process, readyFile, settings.Results, cancel)
            );
            if (wasKilled)
            {
                terminal.WriteError($"the server {probe.Verdict}");
                code = (ExitCode)ServerExitCode.Restart;
            }

            if (
                (int)code is not (ServerExitCode.Restart or ServerExitCode.OrderlyRestart or ServerExitCode.Aborted)
                || cancel.IsCancellationRequested
            )
            {
                return code;
            }

            if (!policy.Allows((int)code, clock.Elapsed))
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
