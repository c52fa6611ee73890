using System.CommandLine;
using System.CommandLine.Parsing;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>Runs the commands. Turns every expected exception into an error message and an exit code.</summary>
internal sealed class Invocation(Terminal terminal)
{
    public async Task<int> RunAsync(
        Func<ParseResult, Terminal, CancellationToken, Task<ExitCode>> action,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        terminal.Format = arguments.GetValue(Arguments.Output);
        terminal.MessageFormat = arguments.GetValue(Arguments.MessageFormat);
        if (terminal.MessageFormat == OutputFormat.Json)
        {
            terminal.Screen = CallerScreen.Parse(Environment.GetEnvironmentVariable(CallerScreen.Variable));
        }

        terminal.IsBrief =
            arguments.CommandResult.Command.Options.Contains(Arguments.Verbose)
            && !arguments.GetValue(Arguments.Verbose);
        using var span = CommandTrace.Begin(arguments.CommandResult.Path());
        var code = await ExecuteAsync(action, arguments, cancel);
        terminal.WriteFailure(code);
        return (int)code;
    }

    private async Task<ExitCode> ExecuteAsync(
        Func<ParseResult, Terminal, CancellationToken, Task<ExitCode>> action,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        try
        {
            // Check the command line again: the parser finds no error in 'divco run --gpus', because it takes '--gpus' for the name of the sweep file.
            if (CommandLineErrors.Find(arguments) is { Count: > 0 } errors)
            {
                throw new CommandException(ExitCode.Usage, [.. errors]);
            }

            UseNetworks(arguments.GetValue(Arguments.Networks));

            // A server shows the progress in the status of its trials.
            using var reading = arguments.CommandResult.Command is ServerCommand ? null : terminal.ShowReading(cancel);
            return await action(arguments, terminal, cancel);
        }
        catch (CommandException failure)
        {
            failure.Errors.ToList().ForEach(terminal.WriteError);
            return failure.Code;
        }
        catch (Exception end)
            when (cancel.IsCancellationRequested
                && end is OperationCanceledException or RpcException { StatusCode: StatusCode.Cancelled }
            )
        {
            return ExitCode.Cancelled;
        }
        catch (RpcException failure)
        {
            return FailedCall.Explain(failure, arguments.GetValue(Arguments.Server), terminal);
        }
        catch (Exception failure) when (IsExpected(failure))
        {
            WriteErrors(failure, terminal);
            return ExitCode.Failed;
        }
    }

    /// <summary>Gives this process, and those that it starts, the folder of <c>--networks</c>.</summary>
    private static void UseNetworks(string? folder)
    {
        if (folder is not null)
        {
            var path = Directory.Exists(folder)
                ? Path.GetFullPath(folder)
                : throw new CommandException(
                    ExitCode.Usage,
                    $"{Arguments.Networks.Name} {folder}: expected the folder that has the .dll of your project"
                );
            Environment.SetEnvironmentVariable(BuiltInHalf.NetworksVariable, path);
        }
    }

    /// <summary>Returns true if an exception isn't a bug, so that its message is meant for the user.</summary>
    public static bool IsExpected(Exception failure) =>
        failure
            is IOException
                or InvalidDataException
                or UnauthorizedAccessException
                or System.Runtime.InteropServices.ExternalException
                or InsufficientMemoryException
                or TimeoutException
                or CheckpointException
                or DatasetException
                or DivergedException
                or EvaluationException
                or GpuOutOfMemoryException
                or ChildException
                or StoredFileException
                or TorchUnusableException
                or TrainingConfigException;

    /// <summary>Writes each line of an exception's message as an error.</summary>
    public static void WriteErrors(Exception failure, Terminal terminal) =>
        Array.ForEach(TorchError.Describe(failure).Split('\n'), terminal.WriteError);
}

internal static class CommandExtensions
{
    public static Command WithAction(
        this Command command,
        Invocation invoke,
        Func<ParseResult, Terminal, CancellationToken, Task<ExitCode>> action
    )
    {
        command.SetAction((arguments, cancel) => invoke.RunAsync(action, arguments, cancel));
        return command;
    }

    /// <summary>Sets an action that has succeeded unless it throws.</summary>
    public static Command WithAction(
        this Command command,
        Invocation invoke,
        Func<ParseResult, Terminal, CancellationToken, Task> action
    ) => command.WithAction(invoke, async (arguments, terminal, cancel) =>
        {
            await action(arguments, terminal, cancel);
            return ExitCode.Ok;
        });

    /// <summary>Leaves a command out of the help, because only programs use it.</summary>
    public static Command Hide(this Command command)
    {
        command.Hidden = true;
        return command;
    }

    /// <summary>Returns the words of a command, such as <c>divco</c> and <c>list</c>.</summary>
    public static IEnumerable<string> Path(this CommandResult command) =>
        command switch
        {
            { Parent: CommandResult parent } => [.. parent.Path(), command.Command.Name],
            { Command: RootCommand } => ["divco"],
            _ => [command.Command.Name],
        };
}
