using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary><c>divco delete</c>: after confirmation, deletes a sweep, a trial, or the checkpoints of all but the best trials.</summary>
internal sealed class DeleteCommand(ParseResult arguments, Terminal terminal, CancellationToken cancel)
{
    public static readonly Option<int> KeepTop = Arguments.Count(
        "--keep-top",
        "Delete only checkpoints: those of all trials that have ended, except this many of the best",
        SweepLimits.MaxTrials
    );

    public static Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        new DeleteCommand(arguments, terminal, cancel).DeleteAsync();

    private async Task DeleteAsync()
    {
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        var keep = arguments.GetValue(KeepTop);
        var isTrial = TrialId.TryParse(id, out var trial);
        if (isTrial && keep > 0)
        {
            throw new CommandException(ExitCode.Usage, $"--keep-top needs a sweep, such as {trial.Sweep}, not a trial");
        }

        using var connection = NearestServer.Connect(arguments, cancel);
        var (sweep, named) = await connection.GetSweepOrTrial(id);
        if (named?.State.HasEnded() == false)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{id} is {named.State.Describe()}; stop it first, then delete it"
            );
        }

        if (isTrial || keep > 0)
        {
            var trials = named is not null ? [named] : SelectAllButBest(sweep, keep);
            await DeleteTrialsAsync(connection, sweep, trials);
            return;
        }

        var what =
            $"{id} ({sweep.Status.State.Describe()}, {CountText.Format(sweep.Status.Trials.Count, "trial")}) with all checkpoints and pictures in {(sweep.IsOnThisMachine() ? Display.FormatPath(sweep.Status.Results) : "the cluster")}";
        if (!IsConfirmed(what))
        {
            return;
        }

        using var reserved = await ReserveAsync(connection, id);
        var kept = connection.Folder is not null
            ? DeleteFolder(new SweepFolder(sweep.Status.Results))
            : (await connection.Sweeps.DeleteAsync(new() { Id = id }, connection.Deadline)).KeptFiles;
        Report(new { id, deleted = true }, $"{id} was deleted", kept);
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

    private async Task DeleteTrialsAsync(ClusterConnection connection, Sweep sweep, List<Trial> trials)
    {
        var onlyCheckpoints = arguments.GetValue(KeepTop) > 0;
        var indices = trials.ConvertAll(trial => TrialId.Parse(trial.Id).Index);
        var unfinished = trials.Count(trial => trial.State != State.Succeeded);
        var what = onlyCheckpoints
            ? $"the checkpoints of {CountText.Format(trials.Count, "trial")} of {sweep.Id}"
            : $"{trials[0].Id} with its checkpoints, pictures and history";
        what += $", which frees up to {CountText.FormatBytes((await SendAsync(isDryRun: true)).Bytes)}";
        what +=
            unfinished > 0 ? $" ({CountText.Format(unfinished, "unfinished trial")} can't be resumed afterwards)" : "";
        if (trials.Count > 0 && !IsConfirmed(what))
        {
            return;
        }

        using var reserved = await ReserveAsync(connection, sweep.Id);
        var deleted = await SendAsync(isDryRun: false);
        var result = new
        {
            id = sweep.Id,
            deleted_trials = indices,
            bytes = deleted.Bytes,
        };
        Report(result, $"deleted {what}", deleted.KeptFiles);

        async Task<DeleteTrialsResponse> SendAsync(bool isDryRun)
        {
            var sum = new DeleteTrialsResponse();
            foreach (var some in indices.Chunk(SweepLimits.MaxDeleted))
            {
                var request = new DeleteTrialsRequest
                {
                    Id = sweep.Id,
                    Trials = { some },
                    OnlyCheckpoints = onlyCheckpoints,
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

    /// <summary>Keeps runs away from a sweep that this command deletes by itself. Null if a server deletes it, or no run can start on the full disk.</summary>
    /// <exception cref="CommandException">A server that this command can't reach trains the sweep.</exception>
    private async Task<ResultsFolder?> ReserveAsync(ClusterConnection connection, string id)
    {
        if (connection.Folder is not { } results)
        {
            return null;
        }

        var state = (await connection.GetSweep(id)).Status.State;
        if (!state.HasEnded() && state != State.Interrupted)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{id} is {state.Describe()}; stop it first, or name the address of its server with --server"
            );
        }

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
}
