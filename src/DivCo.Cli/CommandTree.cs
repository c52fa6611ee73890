using System.CommandLine;
using System.CommandLine.Invocation;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Verification;
using DivCo.Cluster.Commands;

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
        new("Trains diverse conditional GANs on a cluster and searches their hyperparameters.")
        {
            Arguments.Server,
            Arguments.Authority,
            Arguments.Output,
            new Command("init", "Create a sweep file for a folder of images.")
            {
                InitCommand.Folder,
                InitCommand.File,
                InitCommand.Crop,
                InitCommand.Hours,
            }.WithAction(invoke, InitCommand.RunAsync),
            new Command("run", "Train a sweep on this machine or in a Slurm job, without a cluster.")
            {
                Arguments.File,
                Arguments.Processes,
                Arguments.Devices,
                Arguments.Workers,
                Arguments.Results,
                Arguments.Id,
                Arguments.Fresh,
                Arguments.Inexact,
                RunCommand.Extend,
                Arguments.Port,
                Arguments.AllowedHosts,
                Arguments.ServerPath,
            }.WithAction(invoke, RunCommand.RunAsync),
            new ServerCommand("serve", "Start a server, which trains trials on its devices and serves the API.")
            {
                ServeCommand.NoRestart,
                ServeCommand.PrintConfig,
                Arguments.ServerPath,
            }.WithAction(invoke, ServeCommand.RunAsync),
            new Command(
                "board",
                "Show sweeps in a browser, from a server or from a results folder copied from another machine."
            )
            {
                Arguments.Results,
                Arguments.Port,
                Arguments.AllowedHosts,
            }.WithAction(invoke, BoardCommand.RunAsync),
            new Command("submit", "Submit a sweep to a cluster, with its images and networks.")
            {
                Arguments.File,
                Arguments.Workers,
                Arguments.Id,
                Arguments.Fresh,
            }.WithAction(invoke, SweepCommands.SubmitAsync),
            new Command("watch", "Follow a sweep until it ends. Ctrl-C detaches; the sweep continues.")
            {
                Arguments.Sweep,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.WatchAsync),
            new Command(
                "download",
                "Download a sweep with its uploaded images, or one checkpoint. Continues after an interruption."
            )
            {
                DownloadCommand.Address,
                DownloadCommand.Picture,
                DownloadCommand.To,
            }.WithAction(invoke, DownloadCommand.RunAsync),
            new Command("get", "Show a sweep or a trial.") { Arguments.SweepOrTrial, Arguments.Results }.WithAction(
                invoke,
                SweepCommands.GetAsync
            ),
            new Command("list", "List the sweeps of a cluster or a results folder.")
            {
                Arguments.Tag,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.ListAsync),
            new Command("stop", "Save a checkpoint and stop a sweep or a trial.")
            {
                Arguments.SweepOrTrial,
                Arguments.Results,
            }.WithAction(invoke, SweepCommands.StopAsync),
            new Command("resume", "Resume a stopped or failed sweep or trial from its last checkpoint.")
            {
                Arguments.SweepOrTrial,
                Arguments.Inexact,
                Arguments.StartOver,
            }.WithAction(invoke, SweepCommands.ResumeAsync),
            new Command(
                "delete",
                "Delete a sweep or trial that has ended, or the checkpoints of all but the best trials. Asks for confirmation."
            )
            {
                Arguments.SweepOrTrial,
                DeleteCommand.KeepTop,
                Arguments.Yes,
                Arguments.Results,
                Arguments.ServerPath,
            }.WithAction(invoke, DeleteCommand.RunAsync),
            new Command("history", "Print the metrics of a trial for every reported step, as CSV or JSON lines.")
            {
                Arguments.Trial,
                Arguments.Results,
            }.WithAction(invoke, HistoryCommand.RunAsync),
            new Command(
                "extend",
                "Give a sweep more trials or time, change its limits, or apply a changed sweep file. Also continues a sweep that has ended."
            )
            {
                Arguments.Sweep,
                ExtendCommand.File,
                ExtendCommand.Trials,
                ExtendCommand.Concurrent,
                ExtendCommand.Hours,
                ExtendCommand.TrialHours,
                ExtendCommand.Priority,
            }.WithAction(invoke, ExtendCommand.RunAsync),
            new Command(
                "add",
                "Add trials with chosen parameters to a sweep, or a trial that continues from another one's checkpoint."
            )
            {
                Arguments.Sweep,
                AddCommand.Values,
                AddCommand.Seeds,
                AddCommand.From,
                AddCommand.Steps,
            }.WithAction(invoke, AddCommand.RunAsync),
            new Command(
                "why",
                "Explain where the time of a sweep or trial went. For a trial, also who chose its parameters, what was decided about it and what happened to it."
            )
            {
                Arguments.SweepOrTrial,
                Arguments.Results,
            }.WithAction(invoke, WhyCommand.RunAsync),
            new Command("logs", "Show what the servers logged about a trial.")
            {
                Arguments.Trial,
                Arguments.Follow,
                Arguments.Results,
            }.WithAction(invoke, LogsCommand.RunAsync),
            new Command("checkpoints", "List the checkpoints of a trial, oldest first.")
            {
                Arguments.Trial,
                Arguments.Results,
            }.WithAction(invoke, CheckpointsCommand.RunAsync),
            new Command(
                "generate",
                "Generate or translate images with a checkpoint, as PNG files and one overview picture."
            )
            {
                Arguments.Checkpoint,
                GenerateCommand.Input,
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
                Arguments.OneDevice,
                Arguments.Dataset,
                Arguments.OutputDirectory,
                Arguments.Results,
            }.WithAction(invoke, GenerateCommand.RunAsync),
            new Command(
                "export",
                "Export the networks of a checkpoint for PyTorch and model hubs. For ONNX, run 'python -m divco.onnx' on the folder."
            )
            {
                Arguments.Checkpoint,
                Arguments.OutputDirectory,
                Arguments.Results,
            }.WithAction(invoke, ExportCommand.RunAsync),
            new Command("evaluate", "Compare generated images with real ones, or two folders of images.")
            {
                Arguments.Checkpoint,
                EvaluateCommand.Samples,
                EvaluateCommand.Features,
                EvaluateCommand.Perceptual,
                EvaluateCommand.Metrics,
                EvaluateCommand.Seed,
                EvaluateCommand.Against,
                EvaluateCommand.Real,
                Arguments.OneDevice,
                Arguments.Dataset,
                Arguments.Results,
            }.WithAction(invoke, EvaluateCommand.RunAsync),
            new Command("devices", "List the devices of a cluster and the trials that use them.")
            {
                Arguments.Here,
            }.WithAction(invoke, DeviceCommands.ListAsync),
            new Command(
                "verify",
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
                Arguments.ServerPath,
            }.WithAction(invoke, VerifyCommand.RunAsync),
            new Command(
                "certs",
                "Create TLS certificates for a cluster: a certificate authority, and certificates for the servers and the API."
            )
            {
                Arguments.CertificateFolder,
                Arguments.Hosts,
                Arguments.Days,
            }.WithAction(invoke, CertsCommand.RunAsync),
            new Command("token", "Create an API token and add its hash to the servers' token file.")
            {
                Arguments.TokenName,
                Arguments.Role,
                Arguments.TokenTeam,
                Arguments.TokenDays,
                Arguments.TokenFile,
            }.WithAction(invoke, TokenCommand.RunAsync),
            new Command("install-torch", "Install PyTorch 2.10 for divco alone. Your own PyTorch stays as it is.")
            {
                InstallTorchCommand.Installer,
            }.WithAction(invoke, InstallTorchCommand.RunAsync),
            new Command("cache", "Show or clear the prepared images that this machine keeps.")
            {
                CacheCommand.Clear,
            }.WithAction(invoke, CacheCommand.RunAsync),
            new Command("validate", "Check a sweep file, its images and its networks, and report all errors at once.")
            {
                Arguments.File,
                ValidateCommand.Preview,
                Arguments.OneDevice,
                Arguments.Workers,
                Arguments.Results,
            }.WithAction(invoke, ValidateCommand.RunAsync),
            new Command("plan", "Estimate the cost of a sweep: wall time, device hours, memory and disk space.")
            {
                Arguments.File,
                PlanCommand.Devices,
                Arguments.Workers,
            }.WithAction(invoke, PlanCommand.RunAsync),
            new Command("explain", "Explain a field of a sweep file: its purpose, allowed values and default.")
            {
                Arguments.Field,
            }.WithAction(invoke, FieldCommands.ExplainAsync),
            new Command(
                "schema",
                "Print the JSON Schema of sweep files, for completion and checks in editors."
            ).WithAction(invoke, FieldCommands.SchemaAsync),
            NetworkCheck.CreateTestCommand(invoke, NetworkTest.Command),
            NetworkCheck.CreateTestCommand(invoke, NetworkTest.OutlineCommand),
            NetworkCheck.CreateCompareCommand(invoke),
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

    /// <summary>Runs a parsed command line. If it has errors, prints all of them instead.</summary>
    public static async Task<ExitCode> RunAsync(ParseResult parsed, Terminal terminal, CancellationToken cancel)
    {
        if (parsed.Action is ParseErrorAction)
        {
            terminal.Format = parsed.Tokens.Any(token => token.Value == "json") ? OutputFormat.Json : OutputFormat.Text;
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
}
