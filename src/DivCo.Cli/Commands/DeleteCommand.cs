using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary><c>divco delete</c>: after confirmation, deletes sweeps, trials, or the checkpoints of all but the best trials.</summary>
internal sealed class DeleteCommand(ParseResult arguments, Terminal terminal, CancellationToken cancel)
{
    public static readonly Option<int> KeepTop = Arguments.Count(
        "--keep-top",
        "Delete only checkpoints: those of all trials that have ended, except this many of the best",
        SweepLimits.MaxTrials
    );

    public static Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        new DeleteCommand(arguments, terminal, cancel).DeleteAsync();

    /// <summary>Deletes nothing unless all ids can be deleted.</summary>
    private async Task DeleteAsync()
    {
        var ids = arguments.GetValue(Arguments.SweepsOrTrials)!;
        List<Plan> plans = [];
        List<CommandException> errors = [];
        foreach (
            var id in ids.Distinct().Where(id => !(TrialId.TryParse(id, out var trial) && ids.Contains(trial.Sweep)))
        )
        {
            try
            {
                plans.Add(await PlanAsync(id));
            }
            catch (CommandException e)
            {
                errors.Add(e);
            }
            catch (RpcException e)
                when (e.StatusCode
                        is StatusCode.NotFound
                            or StatusCode.PermissionDenied
                            or StatusCode.FailedPrecondition
                            or StatusCode.DataLoss
                )
            {
                errors.Add(new(FailedCall.GetExitCode(e), e.Status.Detail));
            }
        }

        if (errors.Count > 0)
        {
            throw new CommandException(errors[0].Code, [.. errors.SelectMany(error => error.Errors)]);
        }

        var losses = plans.Where(plan => plan.Trials is not []).Select(plan => plan.What).ToList();
        if (losses.Count > 0 && !IsConfirmed(string.Join(", and ", losses)))
        {
            return;
        }

        foreach (var plan in plans)
        {
            await CarryOutAsync(plan);
        }
    }

    private async Task<Plan> PlanAsync(string id)
    {
        var keep = arguments.GetValue(KeepTop);
        var isTrial = TrialId.TryParse(id, out var trial);
        if (isTrial && keep > 0)
        {
            throw new CommandException(ExitCode.Usage, $"--keep-top needs a sweep, such as {trial.Sweep}, not a trial");
        }

        using var connection = NearestServer.Connect(arguments, cancel, id);
        var (sweep, named) = await FindAsync(connection, id, mayBeUnreadable: keep == 0);
        var state = sweep.Status.State;
        if (named?.State.HasEnded() == false)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{id} is {named.State.Describe()}; stop it first, then delete it"
            );
        }

        if (connection.Folder is not null)
        {
            RequireAtRest(sweep);
        }

        if (isTrial || keep > 0)
        {
            return await PlanTrialsAsync(
                connection,
                sweep,
                named is not null ? [named] : SelectAllButBest(sweep, keep)
            );
        }

        if (!sweep.Status.IsUnreadable)
        {
            await DeleteTrialsAsync(connection, sweep, trials: [], isDryRun: true); // a server checks the owner
        }

        if (!state.HasEnded() && state != State.Interrupted)
        {
            throw new CommandException(ExitCode.Failed, $"{id} is {state.Describe()}; stop it first, then delete it");
        }

        var place = sweep.IsOnThisMachine() ? Display.FormatPath(sweep.Status.Results) : "the cluster";
        var trials = CountText.Format(sweep.Status.Trials.Count, "trial");
        var facts = sweep.Status.IsUnreadable ? "it can't be read" : $"{state.Describe()}, {trials}";
        return new(sweep, Trials: null, $"{id} ({facts}) with all checkpoints and pictures in {place}");
    }

    /// <summary>Only the list has a sweep that can't be read.</summary>
    private static async Task<(Sweep Sweep, Trial? Trial)> FindAsync(
        ClusterConnection connection,
        string id,
        bool mayBeUnreadable
    )
    {
        try
        {
            return await connection.GetSweepOrTrial(id);
        }
        catch (RpcException e) when (mayBeUnreadable && e.StatusCode is StatusCode.NotFound or StatusCode.DataLoss)
        {
            if (
                (await connection.ListSweepsAsync()).FirstOrDefault(one => one.Id == id) is
                { Status.IsUnreadable: true } listed
            )
            {
                return (listed, null);
            }

            throw;
        }
    }

    /// <summary>Returns the trials that have ended and have checkpoints, except the best ones. Trials that may still train don't count.</summary>
    internal static List<Trial> SelectAllButBest(Sweep sweep, int keep) =>
        [
            .. sweep
                .Status.Trials.Where(trial => trial.State.HasEnded() && trial.Checkpoint is not null)
                .OrderBy(trial => trial.HasRank ? trial.Rank : int.MaxValue)
                .Skip(keep)
                .OrderBy(trial => TrialId.Parse(trial.Id).Index),
        ];

    private async Task<Plan> PlanTrialsAsync(ClusterConnection connection, Sweep sweep, List<Trial> trials)
    {
        var indices = trials.ConvertAll(trial => TrialId.Parse(trial.Id).Index);
        var freed = await DeleteTrialsAsync(connection, sweep, indices, isDryRun: true);
        var unfinished = trials.Count(trial => trial.State != State.Succeeded);
        var what =
            arguments.GetValue(KeepTop) > 0
                ? $"the checkpoints of {CountText.Format(trials.Count, "trial")} of {sweep.Id}"
                : $"{trials[0].Id} with its checkpoints, pictures and history";
        what += $", which frees up to {CountText.FormatBytes(freed.Bytes)}";
        what +=
            unfinished > 0 ? $" ({CountText.Format(unfinished, "unfinished trial")} can't be resumed afterwards)" : "";
        return new(sweep, indices, what);
    }

    private async Task CarryOutAsync(Plan plan)
    {
        var id = plan.Sweep.Id;
        using var connection = NearestServer.Connect(arguments, cancel, id);
        using var reserved = await ReserveAsync(connection, id);
        if (plan.Trials is { } trials)
        {
            var deleted = await DeleteTrialsAsync(connection, plan.Sweep, trials, isDryRun: false);
            var result = new
            {
                id,
                deleted_trials = trials,
                bytes = deleted.Bytes,
            };
            Report(result, $"deleted {plan.What}", deleted.KeptFiles);
            return;
        }

        var kept = connection.Folder is not null
            ? DeleteFolder(new SweepFolder(plan.Sweep.Status.Results))
            : (await connection.Sweeps.DeleteAsync(new() { Id = id }, connection.Deadline)).KeptFiles;
        Report(new { id, deleted = true }, $"{id} was deleted", kept);
    }

    private async Task<DeleteTrialsResponse> DeleteTrialsAsync(
        ClusterConnection connection,
        Sweep sweep,
        List<int> trials,
        bool isDryRun
    )
    {
        var sum = new DeleteTrialsResponse();
        foreach (var some in trials.Chunk(SweepLimits.MaxDeleted).DefaultIfEmpty([]))
        {
            var request = new DeleteTrialsRequest
            {
                Id = sweep.Id,
                Trials = { some },
                OnlyCheckpoints = arguments.GetValue(KeepTop) > 0,
                DryRun = isDryRun,
            };
            var answer = connection.Folder is not null
                ? new SweepFolder(sweep.Status.Results).DeleteTrials(request)
                : await connection.Sweeps.DeleteTrialsAsync(request, connection.Deadline);
            sum.Bytes += answer.Bytes;
            sum.KeptFiles.AddRange(answer.KeptFiles);
        }

        return sum;
    }

    /// <param name="kept">The files that stay.</param>
    private void Report(object json, string text, IReadOnlyList<string> kept)
    {
        if (kept.Count > 0)
        {
            var named = string.Join(", ", kept.Take(5).Select(Display.FormatPath));
            terminal.WriteInfo($"kept, because divco didn't write them: {named}{(kept.Count > 5 ? ", ..." : "")}");
        }

        terminal.WriteResult(json, text);
    }

    private bool IsConfirmed(string what)
    {
        if (arguments.GetValue(Arguments.Yes))
        {
            return true;
        }

        if (Console.IsInputRedirected)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"can't ask for confirmation, because standard input is not a terminal; to delete {what}, add --yes"
            );
        }

        terminal.Error.Write($"delete {what}? [y/N] ");
        var isConfirmed = Console.ReadLine()?.Trim().ToLowerInvariant() is "y" or "yes";
        if (!isConfirmed)
        {
            terminal.WriteInfo("nothing was deleted");
        }

        return isConfirmed;
    }

    /// <returns>The files that stay in the sweep's folder.</returns>
    private static IReadOnlyList<string> DeleteFolder(SweepFolder folder)
    {
        folder.BeginDeletion();
        return folder.EndDeletion();
    }

    /// <exception cref="CommandException">A server that this command can't reach trains the sweep.</exception>
    private static void RequireAtRest(Sweep sweep)
    {
        if (sweep.Status.State is var state && !state.HasEnded() && state != State.Interrupted)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{sweep.Id} is {state.Describe()}; stop it first, or name the address of its server with --server"
            );
        }
    }

    /// <summary>Keeps runs away from a sweep that this command deletes by itself. Null if a server deletes it, or no run can start on the full disk.</summary>
    /// <exception cref="CommandException">A server that this command can't reach trains the sweep.</exception>
    private async Task<ResultsFolder?> ReserveAsync(ClusterConnection connection, string id)
    {
        if (connection.Folder is not { } results)
        {
            return null;
        }

        RequireAtRest((await FindAsync(connection, id, mayBeUnreadable: true)).Sweep);
        if (!DiskRoom.Has(results, 16 * DiskRoom.ForServer))
        {
            return null;
        }

        var folder = new ResultsFolder(results, cancel);
        try
        {
            await folder.ReserveSweepAsync(id, terminal.WriteInfo, cancel);
            return folder;
        }
        catch
        {
            folder.Dispose();
            throw;
        }
    }

    /// <param name="Trials">The indices of the trials to delete. Null to delete the whole sweep.</param>
    /// <param name="What">The loss, for the question.</param>
    private sealed record Plan(Sweep Sweep, List<int>? Trials, string What);
}
