using System.CommandLine;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>Compares the checkpoint that a sweep's <c>start_from</c> names with the sweep's trials, as their workers will.</summary>
internal static class StartCheck
{
    /// <returns>The file with the errors that this check found, and which tensors and settings the trials take. Null if there is nothing to say.</returns>
    public static async Task<(SweepFile File, string? Taken)> RunAsync(
        SweepFile file,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        string? taken = null;
        if (file is not { Errors.Count: 0, Spec.Trial.HasStartFrom: true })
        {
            return (file, taken);
        }

        try
        {
            var start = CheckpointAddress.CompleteStart(file.Spec.Trial.StartFrom);
            await OfflineCheckpoint.UseAsync(arguments, terminal, Compare, cancel, start);
        }
        catch (Exception e) when (e is DatasetException or TorchUnusableException)
        {
            file = file.With([], [new(StartFields.Field, "the tensors can't be compared on this machine")]);
        }
        catch (Exception e)
            when (e is RpcException or CommandException or CheckpointException or TrainingConfigException)
        {
            var reason = e is RpcException failure ? $"can't be found: {RpcFailure.Reason(failure)}" : e.Message;
            file = file.With([new Violation(StartFields.Field, reason.Replace($"{StartFields.Field}: ", ""))], []);
        }

        return (file, taken);

        void Compare(OfflineCheckpoint source)
        {
            var spec = file.Resolved.WithOrigin(SourceCheckpoint.OriginOf(source.Manifest));
            file = file.With(SweepSpecRules.Check(spec), []);
            var descriptions = CheckedTrials
                .Select(spec)
                .Select(trial => BuiltInHalf.DescribeStart(trial, source.Folder));
            taken = string.Join('\n', descriptions.Distinct().Append(Inheritance.Describe(file.Spec)).OfType<string>());
        }
    }
}
