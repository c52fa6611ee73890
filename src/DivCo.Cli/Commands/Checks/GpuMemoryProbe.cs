using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Workers;
using Google.Protobuf;

namespace DivCo.Cli.Commands;

/// <summary>
/// Measures the GPU memory of a built-in trial in a child process. So the command keeps none of that memory, and survives a trial that doesn't fit.
/// </summary>
internal static class GpuMemoryProbe
{
    private const string Name = "measure-gpu-memory";

    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(2);

    /// <summary>Returns the most memory that the first steps and a checkpoint's samples have needed. Null if they have failed, or taken too long.</summary>
    public static async Task<long?> MeasureAsync(TrialSpec trial, Gpu gpu, Terminal terminal, CancellationToken cancel)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(_timeout);
        terminal.WriteInfo($"measuring the memory of the largest trial on {gpu}");
        string failure;
        try
        {
            var result = await ChildProcess.RunAsync([Name], trial.ToByteArray(), deadline.Token, gpu.Id);
            if (result.ExitCode == 0)
            {
                return long.Parse(result.Output);
            }

            failure = result.Messages is [var message, ..] ? message : $"it ended with code {result.ExitCode}";
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            failure = $"it took more than {_timeout.TotalMinutes} minutes";
        }

        terminal.WriteInfo($"each trial gets its own GPU, because the measurement failed: {failure}");
        return null;
    }

    public static Command CreateCommand(Invocation invoke) =>
        new Subcommand(
            Name,
            Computes.Always,
            "Used by divco itself, to measure a trial's memory in a separate process."
        )
            .Hide()
            .WithAction(invoke, MeasureHereAsync);

    /// <summary>Reads a trial from standard input, trains it on the only GPU that this process sees, and prints the bytes.</summary>
    private static async Task<ExitCode> MeasureHereAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        await using var input = Console.OpenStandardInput();
        var trial = TrialSpec.Parser.ParseFrom(input);
        var (slots, _, error) = await LocalMachine.FindAsync(DeviceChoice.Cuda([0]), cancel);
        if (error is not null)
        {
            throw new CommandException(ExitCode.Failed, error);
        }

        await Computation.RunAsync(
            () => StepTimer.Run(trial, new Resources(), TimeSpan.Zero, slots[0], BundleStore.LocateTrusted, cancel),
            cancel
        );
        terminal.Out.WriteLine(LibtorchDevice.Open(slots[0].Gpu).PeakBytes);
        return ExitCode.Ok;
    }
}
