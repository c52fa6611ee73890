using System.Runtime.InteropServices;
using DivCo.Board;
using DivCo.Cli;
using DivCo.Cli.Commands;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Platform;
using Microsoft.Extensions.Configuration;

ProcessSetup.DeleteDiagnosticFiles();

var output = new LossyWriter(Console.Out);
Console.SetOut(output);
Console.SetError(new LossyWriter(Console.Error));
var terminal = new Terminal(Console.Out, Console.Error, !Console.IsOutputRedirected);

var parsed = CommandTree.Parse(CommandTree.Build(new Invocation(terminal)), args);
var mayStartServer = Subcommand.WillCompute(parsed) || parsed.CommandResult.Command.Name == "board";
if (mayStartServer && FindUnknownLogLevels() is [_, ..] unknownLevels)
{
    unknownLevels.ForEach(error => terminal.WriteError(error));
    return (int)ExitCode.Usage;
}

if (Subcommand.WillCompute(parsed))
{
    terminal.MessageFormat = parsed.GetValue(Arguments.MessageFormat);
    if (ProcessSetup.CheckOpenFiles() is { } error)
    {
        terminal.WriteError(error);
        return (int)ExitCode.Usage;
    }

    ClearKernelVariables(terminal);
    Subcommand.PrepareProcess(parsed);
}

ProcessSetup.BypassProxyLocally();
if (parsed.GetResult(ServeCommand.NoRestart) is { Implicit: false })
{
    // This process is a server, which handles signals and sends traces itself.
    return (int)await CommandTree.RunAsync(parsed, terminal, CancellationToken.None);
}

// The first signal shuts the command down cleanly. A second signal kills divco immediately; its servers notice that and exit too.
// Slurm may send a warning and then SIGTERM, so in a job only Ctrl-C counts as a second signal.
using var cancel = new CancellationTokenSource();
void Cancel(PosixSignalContext signal)
{
    signal.Cancel =
        !cancel.IsCancellationRequested || (SlurmJob.Current is not null && signal.Signal != PosixSignal.SIGINT);
    cancel.Cancel();
}

using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Cancel);
using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Cancel);
using var hangUp = PosixSignalRegistration.Create(PosixSignal.SIGHUP, Cancel);
using var user1 = PosixSignalRegistration.Create((PosixSignal)10, Cancel); // SIGUSR1 and SIGUSR2, the usual warnings of sbatch --signal
using var user2 = PosixSignalRegistration.Create((PosixSignal)12, Cancel);

using var trace = CommandTrace.Start();
var code = await CommandTree.RunAsync(parsed, terminal, cancel.Token);
if (output.Failure is not { } loss)
{
    return (int)code;
}

// A training's result is in its folder. Other commands have lost theirs.
terminal.WriteError($"some of the output is lost: {loss}");
var hasLostResult = terminal.Json || parsed.CommandResult.Command.Name is not ("run" or "serve");
return (int)(code == ExitCode.Ok && hasLostResult ? ExitCode.Failed : code);

// These are functions of their own, so that other commands load neither the server's code nor the training's.
static List<string> FindUnknownLogLevels() =>
    [.. DefaultLogLevels.FindUnknownLevels(new ConfigurationBuilder().AddEnvironmentVariables().Build())];

static void ClearKernelVariables(Terminal terminal)
{
    if (KernelVariables.Clear() is { } warning)
    {
        terminal.Write(new Message(MessageKind.Warning, warning));
    }
}
