using System.CommandLine;
using System.CommandLine.Invocation;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Verification;
using DivCo.Workers;

namespace DivCo.Cli;

/// <summary>All commands of <c>divco</c>, with their arguments, options and actions.</summary>
internal static class CommandTree
{
    public static RootCommand Build(Invocation invoke)
    {
        var root = CreateRootCommand(invoke);
        RootHelp.UseGroups(root);
        return root;
    }

    private static RootCommand CreateRootCommand(Invocation invoke) =>
        new(
            "Trains generative models on any number of GPUs or cores, and searches their settings. Use its GANs, or your own PyTorch module."
        )
        {
            Arguments.Server,
            Arguments.Authority,
            Arguments.Output,
            Arguments.MessageFormat,
            new Subcommand("init", Computes.Always, "Create a sweep file for a folder of images.")
            {
                InitCommand.Folder,
                InitCommand.File,
                InitCommand.TaskName,
                InitCommand.Input,
                InitCommand.Target,
                InitCommand.Images,
                Arguments.InputHalf,
                InitCommand.Crop,
                InitCommand.Hours,
            }.WithAction(invoke, InitCommand.RunAsync),
            new Subcommand(
                "run",
                Computes.Always,
                "Train a sweep on this machine or in a Slurm job, without a cluster.",
                SweepSource.PrepareProcess
            )
            {
                Arguments.Source,
                Arguments.Set,
                Arguments.Confirm,
                Arguments.Processes,
                Arguments.Devices,
                Arguments.Results,
                Arguments.Id,
                Arguments.Resume,
                Arguments.ResumeId,
                Arguments.NoResume,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.Port,
                Arguments.AllowedHosts,
                Arguments.ServerPath,
                Arguments.Verbose,
                Arguments.Networks,
            }.WithAction(invoke, RunCommand.RunAsync),
            new ServerCommand(
                "serve",
                Computes.Always,
                "Start a server, which trains trials on its devices and serves the API."
            )
            {
                ServeCommand.NoRestart,
                ServeCommand.PrintConfig,
                Arguments.ServerPath,
                Arguments.Networks,
            }.WithAction(invoke, ServeCommand.RunAsync),
            new Subcommand(
                "board",
                Computes.Never,
                "Show sweeps in a browser, from a server or from a results folder copied from another machine."
            )
            {
                Arguments.Results,
                Arguments.Port,
                Arguments.AllowedHosts,
            }.WithAction(invoke, BoardCommand.RunAsync),
            new Subcommand(
                "submit",
                SweepSource.MayCompute,
                "Submit a sweep to a cluster, with its images, weights and source files."
            )
            {
                Arguments.Source,
                Arguments.Set,
                Arguments.Confirm,
                Arguments.Id,
                Arguments.Resume,
                Arguments.ResumeId,
                Arguments.NoResume,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.Verbose,
                Arguments.Networks,
            }.WithAction(invoke, SweepCommands.SubmitAsync),
            new Subcommand(
                "watch",
                Computes.Never,
                "Follow a sweep until it ends. Ctrl-C detaches; the sweep continues."
            )
            {
                Arguments.Sweep,
                Arguments.Results,
                Arguments.Verbose,
            }.WithAction(invoke, SweepCommands.WatchAsync),
            new Subcommand(
                "download",
                Computes.Never,
                "Download a sweep with its uploaded images, or one checkpoint. Continues after an interruption."
            )
            {
                DownloadCommand.Address,
                DownloadCommand.Picture,
                DownloadCommand.To,
            }.WithAction(invoke, DownloadCommand.RunAsync),
            new Subcommand("get", Computes.Never, "Show a sweep or a trial.")
            {
                Arguments.SweepOrTrial,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.GetAsync),
            new Subcommand("list", Computes.Never, "List the sweeps of a cluster or a results folder.")
            {
                Arguments.Owner,
                Arguments.SweepState,
                Arguments.Tag,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.ListAsync),
            new Subcommand("stop", Computes.Never, "Save a checkpoint and stop a sweep or a trial.")
            {
                Arguments.SweepOrTrial,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.StopAsync),
            new Subcommand(
                "resume",
                SweepAmendment.MayTrain,
                "Resume a stopped or failed sweep or trial from its last checkpoint."
            )
            {
                Arguments.SweepOrTrial,
                Arguments.Inexact,
                Arguments.Devices,
                Arguments.Results,
                Arguments.TrustCode,
                Arguments.Verbose,
                Arguments.Networks,
            }.WithAction(invoke, SweepCommands.ResumeAsync),
            new Subcommand(
                "delete",
                Computes.Never,
                "Delete sweeps or trials that have ended, or the checkpoints of all but the best trials. Asks for confirmation."
            )
            {
                Arguments.SweepsOrTrials,
                DeleteCommand.KeepTop,
                Arguments.Yes,
                Arguments.Results,
            }.WithAction(invoke, DeleteCommand.RunAsync),
            new Subcommand(
                "history",
                Computes.Never,
                "Print the metrics of a trial for every reported step, as CSV or JSON lines."
            )
            {
                Arguments.Trial,
                Arguments.Results,
            }.WithAction(invoke, HistoryCommand.RunAsync),
            new Subcommand(
                "extend",
                SweepAmendment.MayTrain,
                "Give a sweep more trials or time, change its limits, or apply a changed sweep file. Also continues a sweep that has ended."
            )
            {
                Arguments.Sweep,
                ExtendCommand.File,
                ExtendCommand.Trials,
                Arguments.Confirm,
                ExtendCommand.Set,
                Arguments.Inexact,
                Arguments.Devices,
                Arguments.Results,
                Arguments.TrustCode,
                Arguments.Verbose,
                Arguments.Networks,
            }.WithAction(invoke, ExtendCommand.RunAsync),
            new Subcommand(
                "why",
                Computes.Never,
                "Explain where the time of a sweep or trial went. For a trial, also who chose its parameters, what was decided about it and what happened to it."
            )
            {
                Arguments.SweepOrTrial,
                Arguments.Results,
            }.WithAction(invoke, WhyCommand.RunAsync),
            new Subcommand(
                "logs",
                Computes.Never,
                "Show what the servers logged about a trial, and what your code printed."
            )
            {
                Arguments.Trial,
                Arguments.Follow,
                Arguments.Results,
            }.WithAction(invoke, LogsCommand.RunAsync),
            new Subcommand("compare", Computes.Never, "Draw the pictures of trials side by side, in one PNG file.")
            {
                CompareCommand.Trials,
                CompareCommand.To,
                Arguments.Results,
            }.WithAction(invoke, CompareCommand.RunAsync),
            new Subcommand("checkpoints", Computes.Never, "List the checkpoints of a trial, oldest first.")
            {
                Arguments.Trial,
                Arguments.Results,
            }.WithAction(invoke, CheckpointsCommand.RunAsync),
            new Subcommand(
                "generate",
                Computes.Always,
                "Generate or translate images with the checkpoint of a built-in task. Also writes one overview picture."
            )
            {
                Arguments.Checkpoint,
                GenerateCommand.Input,
                Arguments.InputHalf,
                GenerateCommand.From,
                GenerateCommand.Size,
                GenerateCommand.Condition,
                GenerateCommand.Count,
                GenerateCommand.Latent,
                GenerateCommand.Latents,
                GenerateCommand.Style,
                GenerateCommand.Truncation,
                GenerateCommand.Seed,
                GenerateCommand.Part,
                Arguments.Inexact,
                Arguments.OneDevice,
                Arguments.Dataset,
                Arguments.OutputDirectory,
                Arguments.Results,
                Arguments.Networks,
            }.WithAction(invoke, GenerateCommand.RunAsync),
            new Subcommand(
                "export",
                Computes.Always,
                "Export the networks of a checkpoint for PyTorch and model hubs, or your own ones for TorchSharp. To convert a built-in task to ONNX, run 'python -m divco.onnx' on the folder."
            )
            {
                Arguments.Checkpoint,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.OneDevice,
                Arguments.Dataset,
                Arguments.OutputDirectory,
                Arguments.Results,
                Arguments.Networks,
            }.WithAction(invoke, ExportCommand.RunAsync),
            new Subcommand(
                "evaluate",
                Computes.Always,
                "Compare the images of a built-in task with real ones, or two folders of images."
            )
            {
                Arguments.Checkpoint,
                EvaluateCommand.Samples,
                EvaluateCommand.Features,
                EvaluateCommand.Perceptual,
                EvaluateCommand.Metrics,
                EvaluateCommand.Seed,
                EvaluateCommand.Against,
                EvaluateCommand.Real,
                Arguments.Inexact,
                Arguments.OneDevice,
                Arguments.Dataset,
                Arguments.Results,
                Arguments.Networks,
            }.WithAction(invoke, EvaluateCommand.RunAsync),
            new Subcommand(
                "devices",
                Computes.With(Arguments.Here),
                "List the devices of a cluster, the trials that use them, and those that wait."
            )
            {
                Arguments.Here,
            }.WithAction(invoke, DeviceCommands.ListAsync),
            new Subcommand(
                "cordon",
                Computes.Never,
                "Take a server or a device out of service. Its trials move at their next step. For operators."
            )
            {
                Arguments.CordonName,
                Arguments.CordonReason,
                Arguments.Lift,
            }.WithAction(invoke, DeviceCommands.CordonAsync),
            new Subcommand(
                "verify",
                Computes.Always,
                "Check on this machine that any number of workers trains identical weights, with a few steps of the first trial."
            )
            {
                Arguments.File,
                VerifyArguments.Workers,
                VerifyArguments.Devices,
                VerifyArguments.Steps,
                VerifyArguments.Kill,
                VerifyArguments.Processes,
                VerifyArguments.Results,
                Arguments.TrustCode,
                Arguments.ServerPath,
                Arguments.Networks,
            }.WithAction(invoke, VerifyCommand.RunAsync),
            new Subcommand(
                "certs",
                Computes.Never,
                "Create TLS certificates for a cluster: a certificate authority, and certificates for the servers and the API."
            )
            {
                Arguments.CertificateFolder,
                Arguments.Hosts,
                Arguments.Days,
            }.WithAction(invoke, CertsCommand.RunAsync),
            new Subcommand(
                "token",
                Computes.Never,
                "Create an API token, or set the limits of a user or a team, in the servers' token file."
            )
            {
                Arguments.TokenName,
                Arguments.Role,
                Arguments.TokenTeam,
                Arguments.MaxPriority,
                Arguments.MaxDevices,
                Arguments.TokenDays,
                Arguments.TokenFile,
            }.WithAction(invoke, TokenCommand.RunAsync),
            new Subcommand(
                "install-torch",
                Computes.Never,
                "Install PyTorch 2.10 for the built-in tasks. Your own PyTorch stays as it is, and runs your own loops."
            )
            {
                InstallTorchCommand.Installer,
                InstallTorchCommand.ForGpus,
            }.WithAction(invoke, InstallTorchCommand.RunAsync),
            new Subcommand(
                "cache",
                Computes.Never,
                "Show or clear the prepared images and recomputed steps that this machine keeps."
            )
            {
                CacheCommand.Clear,
            }.WithAction(invoke, CacheCommand.RunAsync),
            new Subcommand(
                "completion",
                Computes.Never,
                "Print a script that completes commands in your shell. To load it: source <(divco completion bash)"
            )
            {
                CompletionCommand.Shell,
            }.WithAction(invoke, CompletionCommand.RunAsync),
            new Subcommand(
                "validate",
                Computes.Always,
                "Check a sweep file, its images, its loop and its metrics, and report all errors at once.",
                SweepSource.PrepareProcess
            )
            {
                Arguments.Source,
                Arguments.Set,
                ValidateCommand.Preview,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.OneDevice,
                Arguments.Results,
                Arguments.Networks,
            }.WithAction(invoke, ValidateCommand.RunAsync),
            new Subcommand("batch", Computes.Never, "Write the examples of a step for Python's Trial.batch.")
            {
                Arguments.Trial,
                Arguments.Step,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.Dataset,
                Arguments.OutputDirectory,
                Arguments.Results,
            }
                .WithAction(invoke, BatchCommand.RunAsync)
                .Hide(),
            new Subcommand("load", Computes.Always, "Prepare a checkpoint for Python's Trial.load.", PrepareForLoop)
            {
                Arguments.Checkpoint,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.OneDevice,
                Arguments.OutputDirectory,
                Arguments.Results,
            }
                .WithAction(invoke, LoadCommand.RunAsync)
                .Hide(),
            new Subcommand("replay", Computes.Always, "Record a step for Python's Trial.replay.", PrepareForLoop)
            {
                Arguments.Trial,
                Arguments.Step,
                Arguments.Inexact,
                Arguments.TrustCode,
                Arguments.OneDevice,
                Arguments.OutputDirectory,
                Arguments.Results,
            }
                .WithAction(invoke, ReplayCommand.RunAsync)
                .Hide(),
            new Subcommand(
                "explain",
                Computes.Never,
                "Explain a field of a sweep file: its purpose, allowed values and default."
            )
            {
                Arguments.Field,
            }.WithAction(invoke, FieldCommands.ExplainAsync),
            new Subcommand(
                "schema",
                Computes.Never,
                "Print the JSON Schema of sweep files, for completion and checks in editors."
            ).WithAction(invoke, FieldCommands.SchemaAsync),
            MachineReport.CreateTestCommand(invoke),
            GpuMemoryProbe.CreateCommand(invoke),
        };

    public static Task<ExitCode> RunAsync(string[] args, Terminal terminal, CancellationToken cancel) =>
        RunAsync(Parse(Build(new Invocation(terminal)), args), terminal, cancel);

    public static ParseResult Parse(Command root, string[] args)
    {
        var configuration = new ParserConfiguration { ResponseFileTokenReplacer = null };
        var parsed = root.Parse(args, configuration);
        if (parsed.CommandResult.Command is not ServerCommand command)
        {
            return parsed;
        }

        command.AddSettings();
        return root.Parse(args, configuration);
    }

    /// <summary>Returns the errors of a command line. If it names no command, also prints the help, except with <c>--output json</c>.</summary>
    private static IEnumerable<string> FindErrors(ParseResult parsed, Terminal terminal)
    {
        if (parsed.CommandResult.Command is not RootCommand root)
        {
            return CommandLineErrors.Find(parsed);
        }

        if (parsed.UnmatchedTokens is [['-', ..] and var option, ..])
        {
            return [$"options come after a command, such as 'divco run FILE {option}'", "see 'divco --help'"];
        }

        if (parsed.UnmatchedTokens is [var word, ..])
        {
            var meant = RootHelp.Suggest(word, root) is { } command ? $"; did you mean 'divco {command}'?" : "";
            return [$"there is no command '{word}'{meant}", "see 'divco --help'"];
        }

        if (!terminal.Json && parsed.Errors.Count == 1)
        {
            RootHelp.Write(root, terminal.Out);
            return ["no command given; to start with your own images, run divco init FOLDER"];
        }

        return [.. parsed.Errors.Select(error => error.Message), "see 'divco --help'"];
    }

    /// <summary>Returns the value of an option, even if the command line has errors.</summary>
    private static OutputFormat FindFormat(ParseResult parsed, Option<OutputFormat> option) =>
        parsed.GetResult(option)?.Tokens is [{ Value: "json" }] ? OutputFormat.Json : OutputFormat.Text;

    /// <summary>Runs a parsed command line. If it has errors, prints all of them instead.</summary>
    public static async Task<ExitCode> RunAsync(ParseResult parsed, Terminal terminal, CancellationToken cancel)
    {
        if (parsed.Action is ParseErrorAction)
        {
            terminal.Format = FindFormat(parsed, Arguments.Output);
            terminal.MessageFormat = FindFormat(parsed, Arguments.MessageFormat);
            foreach (var error in FindErrors(parsed, terminal))
            {
                terminal.WriteError(error);
            }

            terminal.WriteFailure(ExitCode.Usage);
            return ExitCode.Usage;
        }

        // Turn off the signal handling of System.CommandLine. After Ctrl-C, it would kill divco before all checkpoints are saved. Program.cs handles signals.
        var plain = new InvocationConfiguration
        {
            Output = terminal.Out,
            Error = terminal.Error,
            ProcessTerminationTimeout = null,
            EnableDefaultExceptionHandler = false,
        };
        return (ExitCode)await parsed.InvokeAsync(plain, cancel);
    }

    private static void PrepareForLoop(ParseResult parsed) => TrainingHalf.Loop.PrepareProcess();
}
