using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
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
        var batch = await TrainingHalf
            .Of(spec)
            .WriteBatchAsync(file, step, new PastTrial(trial, spec, differences), cancel);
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

    private sealed class PastTrial(OfflineTrial trial, TrialSpec spec, Differences differences) : IPastTrial
    {
        public async Task<(TrainingConfig Config, Dataset? Images)> OpenDataAsync(int step)
        {
            var trained = (await trial.FetchNearestAsync(step))?.Manifest;
            var config = trial.Locate(spec, trained);
            return (config, await trial.OpenDatasetAsync(spec, config, trained, differences.Add));
        }

        public async Task<T> UseStateAsync<T>(int step, Func<Replica, T> use)
        {
            var checkpoint = await AnyStep.OpenAsync(trial, step);
            if (checkpoint.Manifest.Approximation is { } approximation)
            {
                differences.Add(approximation);
            }

            return await AnyStep.ComputeAsync(trial, spec, checkpoint.Manifest, differences, begin: () => { }, Use);

            T Use(Recomputation recomputation)
            {
                recomputation.Load(checkpoint);
                return use(recomputation.Replica);
            }
        }
    }
}
