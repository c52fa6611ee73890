using System.CommandLine;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Platform;
using DivCo.Tasks.Gan;

namespace DivCo.Cli.Commands;

/// <summary><c>divco batch</c>: writes the rows of one step for <c>Trial.batch</c>.</summary>
internal static class BatchCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = TrialId.Parse(arguments.GetValue(Arguments.Trial)!);
        var step = arguments.GetValue(Arguments.Step);
        using var connection = NearestServer.Connect(arguments, cancel);
        using var trial = await OfflineTrial.OpenAsync(connection, id, arguments, terminal, cancel);
        var spec = await trial.ReadSpecAsync();
        trial.RequireTrained(spec, step, allowsStart: false);

        var isAccepted = arguments.GetValue(Arguments.Inexact);
        var differences = new Differences(
            isAccepted ? null : $"the examples of step {step} of {id} can't be read exactly"
        );
        var trained = await trial.FetchNearestAsync(step);
        var config = trial.Locate(spec, trained?.Manifest);
        var dataset = await trial.OpenDatasetAsync(spec, config, trained?.Manifest, differences.Add);
        var path = Path.Combine(OfflineCheckpoint.CreateOutputFolder(arguments, "batch"), "examples");
        var batch = await Computation.RunAsync(Write, cancel);
        if (differences.First is { } reason)
        {
            terminal.WriteNotice($"warning: these may not be the examples that step {step} of {id} had: {reason}");
        }

        terminal.WriteResult(
            new
            {
                file = path,
                names = batch.Names,
                shards = batch.Shards,
                approximation = differences.First,
            },
            batch.Names
        );

        StepBatch Write()
        {
            using var file = File.Create(path);
            if (dataset is not null)
            {
                return TaskBatch.Write(file, config, dataset, step);
            }

            // The transforms compute with the instructions that the trial had.
            if (CpuInstructions.FindIn(trained?.Manifest.HardwareClass) is not null)
            {
                CpuInstructions.Select(trained?.Manifest.HardwareClass);
            }

            var host = PythonStepCheck.CreateHost(gpu: null, instructions: null, trial.Sweep.Spec.Resources) with
            {
                Kill = cancel,
            };
            return LoopBatch.Write(file, config, host, step, trained, differences.Add);
        }
    }
}
