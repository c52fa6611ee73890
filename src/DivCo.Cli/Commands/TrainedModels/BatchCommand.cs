using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Workers;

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
        var path = Path.Combine(OfflineCheckpoint.CreateOutputFolder(arguments, "batch"), "examples");
        using var file = File.Create(path);
        var batch = spec.HasModule
            ? await RecomputeAsync(trial, spec, step, differences, file)
            : await ReadAsync(trial, spec, step, differences, file);
        await file.FlushAsync(cancel);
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
    }

    /// <summary>Writes the batch of a built-in task, which follows from the number of its step.</summary>
    private static async Task<StepBatch> ReadAsync(
        OfflineTrial trial,
        TrialSpec spec,
        int step,
        Differences differences,
        FileStream file
    )
    {
        var trained = (await trial.FetchNearestAsync(step))?.Manifest;
        var config = trial.Locate(spec, trained);
        var dataset = await trial.OpenDatasetAsync(spec, config, trained, differences.Add);
        return await Computation.RunAsync(() => TaskBatch.Write(file, config, dataset!, step), trial.Cancel);
    }

    /// <summary>Writes the batch of a loop. That needs the state before its step, because the steps and the data draw from the same generators.</summary>
    private static async Task<StepBatch> RecomputeAsync(
        OfflineTrial trial,
        TrialSpec spec,
        int step,
        Differences differences,
        FileStream file
    )
    {
        var before = await AnyStep.OpenAsync(trial, step - 1);
        if (before.Manifest.Approximation is { } approximation)
        {
            differences.Add(approximation);
        }

        return await AnyStep.ComputeAsync(
            trial,
            spec,
            before.Manifest,
            differences,
            begin: () => { },
            recomputation =>
            {
                recomputation.Load(before);
                return LoopBatch.Write(file, (PythonReplica)recomputation.Replica);
            }
        );
    }
}
