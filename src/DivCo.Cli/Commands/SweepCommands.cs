using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The commands <c>submit</c>, <c>watch</c>, <c>get</c>, <c>list</c>, <c>stop</c> and <c>resume</c>.</summary>
internal static class SweepCommands
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    public static async Task SubmitAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var source = await SweepSource.OpenAsync(arguments, terminal, cancel);
        using var connection = NearestServer.Connect(arguments, cancel);
        var finder = await SweepFinder.CreateAsync(source, connection, terminal, cancel);
        var file = await new CodeCheck(terminal, cancel).ObserveAsync(finder.Source.Resolve());
        SpecInput.Read(file, terminal);

        // The client chooses the id, not the server, so that a repeated call can't create a second sweep.
        var chosen = await finder.ChooseAsync(file);
        var id = chosen.Id;
        await BestCheckpoint.MentionStartAsync(connection, id, chosen.Spec, terminal);
        var uploaded = await CheckedUpload.SendAsync(connection, chosen.Resolved, terminal, cancel, isNew: true);
        try
        {
            var sweep = await chosen.StartAsync(connection, uploaded, terminal, cancel);
            terminal.WriteResult(sweep, Display.FormatState(sweep));
            if (!terminal.Json && !sweep.IsOnThisMachine())
            {
                terminal.WriteInfo($"to follow it: {Display.Program} watch {id}; {Display.AdviseDownload(sweep)}");
            }
        }
        catch (RpcException failure) when (RpcFailure.IsUnreachable(failure) && !cancel.IsCancellationRequested)
        {
            FailedCall.Explain(failure, connection.Address, terminal);
            throw new CommandException(
                ExitCode.Unreachable,
                $"the sweep may have arrived anyway; submit it again with --id {id}, which can't create a duplicate"
            );
        }
    }

    public static async Task<ExitCode> WatchAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.Sweep)!;
        using var nearest = NearestServer.Connect(arguments, cancel);
        var commands = SweepLocation.CreateCommands(arguments);

        // The server of a run ends with its sweep. The last reports then come from the folder.
        var feed = new CallbackFeed(() => NearestServer.Connect(arguments, cancel), terminal);
        if (nearest.Reader is { } reader)
        {
            await terminal.ShowAsync(feed.WatchAsync(reader.Follow(id, cancel), cancel));
            var still = await nearest.GetSweepAsync(id, withTrials: true, cancel);
            await feed.FinishAsync(still, cancel);
            terminal.WriteSweep(still, commands);
            return GetExitCode(still);
        }

        terminal.WriteInfo($"following {id}", MessageKind.Progress);
        await BoardCommand.WriteLinkAsync(nearest.Address, nearest.Credentials, id, terminal, cancel);
        Uri[] servers = [nearest.Address];
        var follower = new SweepFollower(id, () => servers, nearest.Credentials, Timeout, TimeProvider.System)
        {
            Report = terminal.WriteNotice,
        };
        using var detached = cancel.Register(() =>
            terminal.WriteNotice(
                follower.IsUnknown
                    ? $"no server has answered yet, so the state of {id} is unknown"
                    : $"{id} continues; 'divco watch {id}' follows it again, 'divco stop {id}' stops it"
            )
        );
        var last = await terminal.ShowAsync(feed.WatchAsync(follower.FollowAsync(cancel), cancel));
        await feed.FinishAsync(last!, cancel);
        terminal.WriteSweep(last!, commands);
        return GetExitCode(last!);
    }

    public static async Task GetAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var (sweep, trial) = await connection.GetSweepOrTrial(arguments.GetValue(Arguments.SweepOrTrial)!);
        if (terminal.Json)
        {
            terminal.WriteJson((IMessage?)trial ?? sweep);
            return;
        }

        if (trial is not null)
        {
            sweep.Status.Trials.Clear();
            sweep.Status.Trials.Add(trial);
        }

        terminal.WriteSummary(sweep);
        if (SeedMeans.CanConfirm(sweep))
        {
            terminal.Out.WriteLine(
                $"to test the winner's lead: {SweepLocation.CreateCommands(arguments).Confirm(sweep)}"
            );
        }

        var shown = trial ?? sweep.Status.Trials.FirstOrDefault(one => one.Id == sweep.Status.Best);
        if (shown?.Checkpoint is not null)
        {
            var kept = await connection.ListCheckpointsAsync(shown.Id, cancel);
            BestCheckpoint.Mention(shown, kept, sweep.Spec, terminal.Out.WriteLine);
        }

        if (trial is null && sweep.Status.HasSubmittedBy)
        {
            var team = sweep.Status.HasTeam ? $" (team {sweep.Status.Team})" : "";
            terminal.Out.WriteLine($"submitted by {sweep.Status.SubmittedBy}{team}");
        }

        terminal.Out.WriteLine(
            $"time: {TimeTable.Summarize(trial is null ? sweep.Status.TimeSpent : trial.TimeSpent)}"
        );
    }

    public static async Task ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        List<string> warnings = [];
        State[] states = States.FindOfSweep(arguments.GetValue(Arguments.SweepState)) is { } state ? [state] : [];
        var request = new ListSweepsRequest
        {
            SubmittedBy = arguments.GetValue(Arguments.Owner) ?? "",
            States = { states },
            WithSizes = true,
            WithCalls = !terminal.Json,
        };
        var sweeps = await connection.ListAllPagesAsync(request, warnings, cancel);
        warnings.ForEach(warning => terminal.Write(new Message(MessageKind.Warning, warning)));
        if (arguments.GetValue(Arguments.Tag) is { Length: > 0 } tag)
        {
            sweeps = [.. sweeps.Where(sweep => sweep.Spec.Tags.Contains(tag))];
        }

        if (terminal.Json)
        {
            terminal.WriteJson(new ListSweepsResponse { Sweeps = { sweeps } });
            return;
        }

        var differences = NamesakeDifferences.Describe(sweeps);
        var isFiltered =
            states.Length > 0 || (arguments.GetValue(Arguments.Owner) ?? arguments.GetValue(Arguments.Tag)) is not null;
        terminal.WriteTable(
            isFiltered ? "no sweeps match these options" : "no sweeps",
            sweeps,
            ("sweep", sweep => sweep.Id),
            ("state", sweep => sweep.Status.GetShownState().Describe()),
            ("differs in", sweep => differences.GetValueOrDefault(sweep.Id, "")),
            ("submitted", sweep => sweep.Status.SubmittedAt?.ToDateTimeOffset().ToString("u") ?? "-"),
            ("owner", sweep => sweep.Status.HasSubmittedBy ? sweep.Status.SubmittedBy : "-"),
            ("team", sweep => sweep.Status.HasTeam ? sweep.Status.Team : "-"),
            ("best", sweep => sweep.Status.Best),
            ("disk", sweep => sweep.Status.HasDiskBytes ? CountText.FormatBytes(sweep.Status.DiskBytes) : "-"),
            ("reason", sweep => sweep.Status.GetShownReason())
        );
    }

    /// <summary>Stops a sweep or trial. If it has already ended, only prints its state.</summary>
    public static async Task StopAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        using var connection = NearestServer.Connect(arguments, cancel);
        var (sweep, trial) = await connection.GetSweepOrTrial(id);
        var hasEnded = ListStates(sweep, trial).All(state => state.HasEnded());
        if (!hasEnded || await OverrulesAsync(connection, sweep))
        {
            sweep = await connection.StopAsync(id, cancel);
        }

        terminal.WriteResult(sweep, hasEnded ? DescribeUnchanged(sweep, trial, "stop") : Display.FormatState(sweep));
    }

    /// <summary>Resumes a stopped or failed sweep or trial. If it has succeeded, only prints its state.</summary>
    public static async Task<ExitCode> ResumeAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var request = new ResumeRequest
        {
            Id = arguments.GetValue(Arguments.SweepOrTrial),
            Inexact = arguments.GetValue(Arguments.Inexact),
            TrustCode = arguments.GetValue(Arguments.TrustCode),
        };
        using var connection = NearestServer.Connect(arguments, cancel);
        var (sweep, trial) = await connection.GetSweepOrTrial(request.Id!);
        var hasSucceeded = ListStates(sweep, trial).All(state => state == State.Succeeded);
        try
        {
            // Only the server can see whether the last checkpoint of a finished trial is intact. If it isn't, resuming repairs it.
            if (!hasSucceeded || trial is not null || request.TrustCode)
            {
                var amendment = SweepAmendment.ForResuming(sweep, request, terminal);
                if (connection.Folder is not null)
                {
                    return await RunCommand.TrainAsync(arguments, amendment, terminal, cancel);
                }

                SweepAmendment.MentionUnusedDevices(arguments, terminal);
                var resumed = await amendment.Send(connection);
                terminal.WriteResult(resumed, Display.FormatState(resumed));
                return ExitCode.Ok;
            }
        }
        catch (RpcException intact) when (hasSucceeded && intact.StatusCode == StatusCode.FailedPrecondition)
        {
            // There was nothing to repair.
        }

        terminal.WriteResult(sweep, DescribeUnchanged(sweep, trial, "resume"));
        return ExitCode.Ok;
    }

    /// <summary>Returns the exit code for a sweep that has ended. A stopped sweep counts as failed.</summary>
    public static ExitCode GetExitCode(Sweep sweep) =>
        sweep.Status.State == State.Succeeded ? ExitCode.Ok : ExitCode.Failed;

    /// <summary>Returns true for an operator and another user's sweep. Even after its end, a stop then keeps its owner from resuming it.</summary>
    private static async Task<bool> OverrulesAsync(ClusterConnection connection, Sweep sweep) =>
        connection.Folder is null
        && sweep.Status.HasSubmittedBy
        && await connection.Cluster.GetAccessAsync(new(), connection.Deadline) is { Role: "operator" } caller
        && caller.Name != sweep.Status.SubmittedBy;

    /// <summary>Returns the state of a trial, or those of a sweep and all its trials. Some may have failed, even if the sweep has succeeded.</summary>
    private static IEnumerable<State> ListStates(Sweep sweep, Trial? trial) =>
        trial is null ? sweep.Status.Trials.Select(one => one.State).Append(sweep.Status.State) : [trial.State];

    private static string DescribeUnchanged(Sweep sweep, Trial? trial, string verb)
    {
        var state = trial?.State ?? sweep.Status.State;
        var reason = trial?.Reason ?? sweep.Status.Reason;
        var ended = state is State.Stopped or State.CutShort ? $"been {state.Describe()}" : state.Describe();
        return $"{trial?.Id ?? sweep.Id} has already {ended} ({reason}); nothing to {verb}";
    }
}
