using System.CommandLine;
using System.Diagnostics;
using System.Runtime.InteropServices;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Commands;

/// <summary>The shared parts of commands that run without a cluster.</summary>
internal static class OfflineCommand
{
    private const int Interrupted = 130;

    private static readonly TimeSpan _shutdownTimeout = TimeSpan.FromSeconds(10);

    public static Option<string?> Dataset { get; } =
        new("--dataset") { Description = "Folder of the images, if they have moved" };

    public static Option<string?> Original { get; } =
        new("--original") { Description = "Path in the results from which the checkpoint was downloaded" };

    public static Argument<string> Checkpoint() => new("checkpoint") { Description = "Folder of a checkpoint" };

    public static Option<string> OutputDirectory(string fallback) =>
        new("--output-dir")
        {
            DefaultValueFactory = _ => fallback,
            Description = "Folder to write into; it must be new or empty",
        };

    public static Option<string> Output() =>
        new("--output") { DefaultValueFactory = _ => "text", Description = "text or json" };

    /// <summary>Opens the checkpoint of a command that has the options <see cref="Dataset"/> and <see cref="Original"/>.</summary>
    public static OfflineCheckpoint OpenWithImages(ParseResult parsed, Argument<string> checkpoint) =>
        OfflineCheckpoint
            .Open(parsed.GetValue(checkpoint)!)
            .LocateImages(
                parsed.GetValue(Dataset),
                parsed.GetValue(Original),
                Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable)
            );

    /// <summary>Reads a trial as JSON from standard input.</summary>
    public static TrialSpec ReadTrial()
    {
        try
        {
            return TrialFile.Read(Console.In.ReadToEnd());
        }
        catch (InvalidDataException e)
        {
            throw new OfflineUsageException($"standard input {e.Message}");
        }
    }

    /// <summary>
    /// Sets the action of a command. Expected errors are printed to standard error, with exit code 1, or 2 if only the arguments are wrong.
    /// Ctrl-C and SIGTERM let the command save what it has done; a second Ctrl-C ends it immediately.
    /// </summary>
    public static Command WithAction(this Command command, Action<ParseResult, CancellationToken> run)
    {
        command.SetAction(
            (parsed, never) =>
                Task.Run(
                    () =>
                    {
                        using var ending = new CancellationTokenSource();
                        using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, signal =>
                            End(signal, isPatient: !ending.IsCancellationRequested)
                        );
                        using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
                            End(signal, isPatient: true)
                        );
                        void End(PosixSignalContext signal, bool isPatient)
                        {
                            signal.Cancel = isPatient;
                            if (!ending.IsCancellationRequested)
                            {
                                _ = KillAfterTimeout();
                                ending.Cancel();
                            }
                        }

                        try
                        {
                            run(parsed, ending.Token);
                            return 0;
                        }
                        catch (OperationCanceledException) when (ending.IsCancellationRequested)
                        {
                            return Interrupted;
                        }
                        catch (Exception e)
                            when (e
                                    is OfflineException
                                        or CheckpointException
                                        or TorchUnusableException
                                        or TimeoutException
                                        or IOException
                                        or UnauthorizedAccessException
                            )
                        {
                            Array.ForEach(e.Message.Split('\n'), line => Console.Error.WriteLine($"divco: {line}"));
                            return e is OfflineUsageException ? 2 : 1;
                        }
                    },
                    CancellationToken.None
                )
        );
        return command;
    }

    /// <summary>Kills the process if it hasn't stopped in time after a signal.</summary>
    private static async Task KillAfterTimeout()
    {
        await Task.Delay(_shutdownTimeout);
        Process.GetCurrentProcess().Kill();
    }

    /// <exception cref="OfflineException">The folder exists and isn't empty.</exception>
    public static string NewFolder(string path)
    {
        var folder = Path.GetFullPath(path);
        return !Directory.Exists(folder) || !Directory.EnumerateFileSystemEntries(folder).Any()
            ? Directory.CreateDirectory(folder).FullName
            : throw new OfflineException($"{folder} exists and is not empty; choose another with --output-dir");
    }
}

/// <summary>A request that can't be fulfilled with this checkpoint or on this machine. The message says what to do.</summary>
internal class OfflineException(string message, Exception? cause = null) : Exception(message, cause);

/// <summary>Arguments that are invalid for every checkpoint and on every machine. The message has a line for each error.</summary>
internal sealed class OfflineUsageException(IEnumerable<string> errors) : OfflineException(string.Join('\n', errors))
{
    public OfflineUsageException(string error)
        : this([error]) { }
}
