using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>A sweep that trains on a command's own servers, while the command shows its progress.</summary>
/// <param name="amendment">The request that starts the training of an existing sweep. Null to submit the sweep.</param>
internal sealed class ForegroundSweep(
    ChosenSweep chosen,
    SweepAmendment? amendment,
    RunOptions options,
    Terminal terminal,
    CancellationToken cancel
)
{
    private readonly NextCommands _commands = options.Commands;

    /// <summary>Called when the servers have accepted the sweep.</summary>
    public Action? Started { get; init; }

    /// <summary>Trains the sweep until it ends. When cancelled, stops it with checkpoints.</summary>
    public async Task<ExitCode> TrainAsync(ServerGroup servers, ResultsFolder folder)
    {
        var hasCode = UploadFields.ListCode(chosen.Spec).Any();
        var output = hasCode ? new PrintedOutput(folder.Layout.GetSweep(chosen.Id), terminal.WriteNotice) : null;
        if (chosen.Continues is null)
        {
            output?.SkipEarlierLines(); // otherwise, they go into the snapshot
        }

        await StartAsync(servers);
        Started?.Invoke();

        var decisions = new PendingDecisions(servers);
        var sweep = await FollowAsync(servers, folder, output, decisions);
        terminal.WriteSweep(sweep, _commands);
        ThrowIfUndecided(decisions.Unanswered);
        if (sweep.Status.State == State.Failed)
        {
            terminal.WriteError($"{sweep.Id} failed: {sweep.Status.Reason}; logs: {folder.Log("*")}");
        }

        await WriteAdviceAsync(sweep.Status);
        var isInterrupted = cancel.IsCancellationRequested && sweep.Status.State != State.Succeeded;
        return isInterrupted ? ExitCode.Cancelled : SweepCommands.GetExitCode(sweep);
    }

    /// <summary>Shows a sweep that needs no server, as if it had just ended.</summary>
    public async Task<ExitCode> ShowFinishedAsync(Sweep finished)
    {
        await terminal.ShowAsync(new[] { finished }.ToAsyncEnumerable());
        await new CallbackFeed(OpenResults, terminal).FinishAsync(finished, cancel);
        terminal.WriteSweep(finished, _commands);
        await WriteAdviceAsync(finished.Status);
        return SweepCommands.GetExitCode(finished);
    }

    private async Task StartAsync(ServerGroup servers)
    {
        using var connection = servers.Connect(cancel);
        foreach (var device in (await connection.ListDevicesAsync()).Devices.Where(one => one.CordonReason.Length > 0))
        {
            terminal.WriteInfo(
                $"{device.Model} of {device.Silo} is cordoned until it works again: {device.CordonReason}"
            );
        }

        await BestCheckpoint.MentionStartAsync(connection, chosen.Id, chosen.Spec, terminal);
        if (amendment is null)
        {
            await chosen.StartHereAsync(connection, terminal, cancel);
        }
        else
        {
            await new Transfer(connection, terminal, cancel).Sweeps.SendModulesAsync(chosen.Spec);
            await amendment.Send(connection);
        }

        await BoardCommand.WriteLinkAsync(connection.Address, Credentials.None, chosen.Id, terminal, cancel);
    }

    /// <summary>Returns the sweep when it has ended. Ctrl-C stops it, and waits until its trials have saved checkpoints.</summary>
    private async Task<Sweep> FollowAsync(
        ServerGroup servers,
        ResultsFolder folder,
        PrintedOutput? output,
        PendingDecisions decisions
    )
    {
        using var giveUp = CancellationTokenSource.CreateLinkedTokenSource(servers.GaveUp);
        var stopping = Task.CompletedTask;
        using var onCancel = cancel.Register(() =>
        {
            giveUp.CancelAfter(ServerGroup.StopTimeout);
            stopping = StopAsync(servers, chosen.Id, giveUp.Token);
        });
        try
        {
            var revisions = servers.FollowAsync(chosen.Id, giveUp.Token);
            revisions = output?.WatchAsync(revisions, giveUp.Token) ?? revisions;
            var feed = new CallbackFeed(() => servers.Connect(giveUp.Token), terminal);
            revisions = feed.WatchAsync(decisions.WatchAsync(revisions, giveUp.Token), giveUp.Token);
            var sweep = await terminal.ShowAsync(revisions);
            await stopping;
            await feed.FinishAsync(sweep!, giveUp.Token);
            return sweep!;
        }
        catch (Exception end) when (giveUp.IsCancellationRequested && end is OperationCanceledException or RpcException)
        {
            throw ExplainLoss(servers, folder);
        }
    }

    private CommandException ExplainLoss(ServerGroup servers, ResultsFolder folder)
    {
        if (servers.Failure is not { } failure)
        {
            return new(
                ExitCode.Failed,
                $"{chosen.Id} did not stop within {ServerGroup.StopTimeout.TotalMinutes} minutes; logs: {folder.Log("*")}"
            );
        }

        var code = failure.ExitCode == 0 && cancel.IsCancellationRequested ? ExitCode.Cancelled : ExitCode.Failed;
        return new(
            code,
            $"{failure.Message}\nthe progress of {chosen.Id} is saved; to continue: {DescribeContinuation()}"
        );
    }

    private void ThrowIfUndecided(Trial? trial)
    {
        if (trial is not null && !cancel.IsCancellationRequested)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{trial.Id} can't continue, and nothing was deleted: {trial.Waiting}"
            );
        }
    }

    private async Task WriteAdviceAsync(SweepStatus status)
    {
        terminal.WriteDetail($"to view the sweep in a browser again: {_commands.Format("board")}");
        if (status.State != State.Succeeded)
        {
            var hasRefusedChange = status is { State: State.Failed, ChecksKeptTrials: true };
            terminal.WriteInfo(AdviseNext(status, hasRefusedChange ? await FindLastSnapshotAsync() : null));
        }
    }

    /// <param name="snapshot">The id of the earlier state. Null unless the trials have refused a change.</param>
    private string AdviseNext(SweepStatus status, string? snapshot) =>
        status switch
        {
            _ when status.HasDiverged() => "the same settings and data would diverge again; for the explanation: "
                + _commands.Format($"why {status.Trials.Last(one => one.Diverged).Id}"),
            _ when snapshot is not null => $"nothing was trained, and the earlier state is unchanged in {snapshot}",
            _ when status.Trials.All(trial => trial.Checkpoint is null) => status.State == State.Failed
                ? $"once the cause is fixed, {DescribeContinuation()}"
                : $"to try again: {DescribeContinuation()}",
            { State: State.Failed } =>
                $"if the failure was temporary, {DescribeContinuation()}; to continue from the last checkpoints after a fix, pass {SameCall.FormatNaming(chosen.Id)}",
            _ => $"to continue from the last checkpoints: {DescribeContinuation()}",
        };

    /// <summary>Returns the id of the snapshot that this call, or an earlier one, has taken of the sweep.</summary>
    private async Task<string?> FindLastSnapshotAsync()
    {
        using var results = OpenResults();
        var all = await results.ListSweepsAsync([]);
        return all.Where(one => SweepId.IsSnapshotOf(one.Id, chosen.Id)).MaxBy(one => one.Status.SubmittedAt)?.Id;
    }

    private ClusterConnection OpenResults() => options.OpenResults(cancel);

    private async Task StopAsync(ServerGroup servers, string id, CancellationToken giveUp)
    {
        terminal.WriteInfo("saving a checkpoint and stopping; press Ctrl-C again to quit immediately");
        while (!giveUp.IsCancellationRequested)
        {
            try
            {
                using var connection = servers.Connect(giveUp);
                await connection.StopAsync(id, giveUp);
                return;
            }
            catch (RpcException)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(300), CancellationToken.None); // then try again, maybe with another server
            }
        }
    }

    private string DescribeContinuation()
    {
        if (amendment is not null)
        {
            // Repeating the command would add its trials again.
            return _commands.Format($"resume {chosen.Id}");
        }

        return options.TrainsAnew ? "repeat the call without resume=False (--no-resume)" : "repeat the same call";
    }
}
