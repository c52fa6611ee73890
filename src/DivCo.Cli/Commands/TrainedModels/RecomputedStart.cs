using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>A <c>start_from</c> that names a step without a checkpoint. This machine recomputes the step, and sends it with the sweep.</summary>
internal static class RecomputedStart
{
    /// <summary>Returns the recomputed step. Null if the sweep needs none, because the cluster has its source.</summary>
    /// <param name="id">The sweep's id. Null if it isn't known yet.</param>
    /// <inheritdoc cref="AnyStep.OpenAsync" path="/exception"/>
    public static async Task<WrittenCheckpoint?> FindAsync(
        ClusterConnection connection,
        SweepSpec spec,
        string? id,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (CheckpointAddress.Parse(spec.Trial?.StartFrom ?? "") is not { Step: not null } address)
        {
            return null;
        }

        // A sweep that exists has its own copy, even if the source is gone.
        if (
            id is not null
            && (await connection.ListSweepsAsync(cancellationToken: cancel)).Any(sweep => sweep.Id == id)
        )
        {
            return null;
        }

        try
        {
            if (
                await AnyStep.FindUnsavedAsync(connection, address, arguments, terminal, cancel)
                is not var (trial, step)
            )
            {
                return null;
            }

            using (trial)
            {
                return await RecomputeAsync(trial, step);
            }
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return null; // the server looks for the trial too, and reports the error with its field
        }
        catch (CommandException e) when (e.Errors is [var first, ..])
        {
            var code = e.Code == ExitCode.NotFound ? ExitCode.Usage : e.Code;
            throw new CommandException(code, [$"{StartFields.Field}: {first}", .. e.Errors.Skip(1)]);
        }
    }

    private static async Task<WrittenCheckpoint> RecomputeAsync(OfflineTrial trial, int step)
    {
        if (step == 0)
        {
            throw new CommandException(ExitCode.Usage, "step 0 has no trained weights; remove the field");
        }

        var checkpoint = await AnyStep.OpenAsync(trial, step);
        if (AnyStep.WarnOfApproximation(checkpoint.Manifest) is { } warning)
        {
            trial.Terminal.WriteNotice(warning);
        }

        return checkpoint;
    }
}
