using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The commands <c>submit</c>, <c>download</c>, <c>watch</c>, <c>get</c>, <c>list</c>, <c>stop</c> and <c>resume</c>.</summary>
internal static class SweepCommands
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    public static async Task<ExitCode> SubmitAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        if (SpecInput.Read(arguments, terminal) is not { } spec)
        {
            return ExitCode.Usage;
        }

        using var connection = Connect(arguments);
        var id = SpecInput.Id(arguments, spec);
        var request = new SubmitRequest
        {
            Spec = await SweepUpload.SendAsync(connection, spec, terminal, cancel),
            Id = id,
            Fresh = arguments.GetValue(Arguments.Fresh),
        };
        try
        {
            var sweep = await connection.Sweeps.SubmitAsync(request, ClusterConnection.WithCheckDeadline(cancel));
            WriteState(sweep, terminal);
            if (!terminal.Json && !sweep.IsOnThisMachine())
            {
                terminal.WriteInfo($"to follow it: {Display.Program} watch {id}; {Display.AdviseDownload(sweep)}");
            }

            return ExitCode.Ok;
        }
        catch (RpcException failure) when (RpcFailure.IsUnreachable(failure) && !cancel.IsCancellationRequested)
        {
            RpcFailure.Explain(failure, connection.Address, terminal);
            throw new CommandException(
                ExitCode.Unreachable,
                $"the sweep may have arrived anyway; submit it again with --id {id}, which can't create a duplicate"
            );
        }
    }

    public static async Task<ExitCode> DownloadAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var (id, results) = (arguments.GetValue(Arguments.Sweep)!, arguments.GetValue(Arguments.ToResults)!);
        using var connection = Connect(arguments);
        var request = new GetSweepRequest { Id = id, WithoutTrials = true };
        var sweep = await connection.Sweeps.GetAsync(request, ClusterConnection.WithDeadline(cancel));
        var files = await new Transfer(connection, terminal, cancel).DownloadAsync(id, results);
        var folder = Path.Combine(results, id);
        var remark = sweep.HasEnded() ? "" : $"; the sweep is still {Display.Format(sweep.Status.State)}";
        terminal.WriteResult(
            new JsonObject
            {
                ["id"] = id,
                ["path"] = Path.GetFullPath(folder),
                ["files"] = files,
            },
            $"{folder}: {Display.Count(files, "file")}{remark}\nto use its best trial: {Display.Program} generate {folder}"
        );
        return ExitCode.Ok;
    }

    public static async Task<ExitCode> WatchAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.Sweep)!;
        using var nearest = Connect(arguments);
        if (nearest.IsFolder)
        {
            var still = await nearest.Sweeps.GetAsync(
                new GetSweepRequest { Id = id },
                ClusterConnection.WithDeadline(cancel)
            );
            terminal.WriteSweep(still);
            return GetExitCode(still);
        }

        Uri[] servers = [nearest.Address];
        var follower = new SweepFollower(id, () => servers, nearest.Credentials, Timeout, TimeProvider.System)
        {
            Report = terminal.WriteRemark,
        };
        using var detached = cancel.Register(() =>
            terminal.WriteRemark(
                follower.IsUnknown
                    ? $"no server has answered yet, so the state of {id} is unknown"
                    : $"{id} continues; 'divco watch {id}' follows it again, 'divco stop {id}' stops it"
            )
        );
        var last = await terminal.ShowAsync(follower.FollowAsync(cancel));
        terminal.WriteSweep(last!);
        return GetExitCode(last!);
    }

    public static async Task<ExitCode> GetAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        var isTrial = TrialId.TryParse(id, out var trialId);
        using var connection = Connect(arguments);
        var sweep = await connection.Sweeps.GetAsync(
            new GetSweepRequest { Id = isTrial ? trialId.Sweep : id },
            ClusterConnection.WithDeadline(cancel)
        );
        var trial = isTrial
            ? sweep.Status.Trials.FirstOrDefault(candidate => candidate.Id == id)
                ?? throw new CommandException(ExitCode.NotFound, $"{trialId.Sweep} has no trial {trialId.Index} yet")
            : null;
        if (terminal.Json)
        {
            terminal.WriteJson((IMessage?)trial ?? sweep);
            return ExitCode.Ok;
        }

        if (trial is not null)
        {
            sweep.Status.Trials.Clear();
            sweep.Status.Trials.Add(trial);
        }

        terminal.WriteSummary(sweep);
        if (
            (trial ?? sweep.Status.Trials.FirstOrDefault(one => one.Id == sweep.Status.Best)) is
            { Checkpoint: not null } shown
        )
        {
            var kept = await connection.Checkpoints.ListAsync(
                new() { TrialId = shown.Id },
                ClusterConnection.WithDeadline(cancel)
            );
            BestCheckpoint.Mention(shown.Id, kept.Checkpoints, sweep.Spec?.Metric, terminal.Out.WriteLine);
        }

        if (trial is null && sweep.Status.HasSubmittedBy)
        {
            var team = sweep.Status.HasTeam ? $" (team {sweep.Status.Team})" : "";
            terminal.Out.WriteLine($"submitted by {sweep.Status.SubmittedBy}{team}");
        }

        terminal.Out.WriteLine(
            $"time: {TimeTable.Summarize(trial is null ? sweep.Status.TimeSpent : trial.TimeSpent)}"
        );

        return ExitCode.Ok;
    }

    public static async Task<ExitCode> ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = Connect(arguments);
        var sweeps = await connection.ListSweepsAsync(cancel);
        if (arguments.GetValue(Arguments.Tag) is { Length: > 0 } tag)
        {
            sweeps = [.. sweeps.Where(sweep => sweep.Spec.Tags.Contains(tag))];
        }

        if (terminal.Json)
        {
            terminal.WriteJson(new ListSweepsResponse { Sweeps = { sweeps } });
            return ExitCode.Ok;
        }

        terminal.WriteTable(
            "no sweeps",
            ["sweep", "state", "submitted", "by", "team", "best", "reason"],
            sweeps.Select(sweep =>
                (string[])
                    [
                        sweep.Id,
                        Display.Format(sweep.Status.State),
                        sweep.Status.SubmittedAt?.ToDateTimeOffset().ToString("u") ?? "-",
                        sweep.Status.HasSubmittedBy ? sweep.Status.SubmittedBy : "-",
                        sweep.Status.HasTeam ? sweep.Status.Team : "-",
                        sweep.Status.Best + (sweep.Status.Tied.Count > 0 ? " (tie)" : ""),
                        sweep.Status.Reason,
                    ]
            )
        );
        return ExitCode.Ok;
    }

    /// <summary>Stops a sweep or trial. If it has already ended, only prints its state.</summary>
    public static Task<ExitCode> StopAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        ChangeAsync(
            arguments,
            terminal,
            state => state.HasEnded(),
            "nothing to stop",
            (sweeps, id) => sweeps.StopAsync(new StopRequest { Id = id }, ClusterConnection.WithDeadline(cancel)),
            cancel
        );

    /// <summary>Resumes a stopped or failed sweep or trial. If it has succeeded, only prints its state.</summary>
    public static Task<ExitCode> ResumeAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        ChangeAsync(
            arguments,
            terminal,
            state => state is State.Succeeded,
            "nothing to resume",
            (sweeps, id) =>
                sweeps.ResumeAsync(
                    new ResumeRequest
                    {
                        Id = id,
                        Inexact = arguments.GetValue(Arguments.Inexact),
                        Fresh = arguments.GetValue(Arguments.StartOver),
                    },
                    ClusterConnection.WithDeadline(cancel)
                ),
            cancel
        );

    private static async Task<ExitCode> ChangeAsync(
        ParseResult arguments,
        Terminal terminal,
        Func<State, bool> isDone,
        string nothing,
        Func<SweepService.SweepServiceClient, string, AsyncUnaryCall<Sweep>> change,
        CancellationToken cancel
    )
    {
        using var connection = Connect(arguments);
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        var isTrial = TrialId.TryParse(id, out var trialId);
        var sweep = await connection.Sweeps.GetAsync(
            new GetSweepRequest { Id = isTrial ? trialId.Sweep : id },
            ClusterConnection.WithDeadline(cancel)
        );
        var trial = isTrial
            ? sweep.Status.Trials.FirstOrDefault(candidate => candidate.Id == id)
                ?? throw new CommandException(ExitCode.NotFound, $"{trialId.Sweep} has no trial {trialId.Index} yet")
            : null;

        // Even if a sweep has succeeded, some of its trials may have failed. Then there is still something to resume.
        var (state, reason) = trial is null ? (sweep.Status.State, sweep.Status.Reason) : (trial.State, trial.Reason);
        var isComplete = isDone(state) && (trial is not null || sweep.Status.Trials.All(one => isDone(one.State)));
        if (!isComplete)
        {
            return WriteState(await change(connection.Sweeps, id), terminal);
        }

        // Only the server can see whether the last checkpoint of a finished trial is intact. If it isn't, resuming repairs it.
        if (trial is not null && !isDone(State.Stopped))
        {
            try
            {
                return WriteState(await change(connection.Sweeps, id), terminal);
            }
            catch (RpcException intact) when (intact.StatusCode == StatusCode.FailedPrecondition) { }
        }

        if (terminal.Json)
        {
            return WriteState(sweep, terminal);
        }

        terminal.Out.WriteLine(
            $"{id} has already {(state == State.Stopped ? "been stopped" : Display.Format(state))} ({reason}); {nothing}"
        );
        return ExitCode.Ok;
    }

    /// <summary>Returns the exit code for a sweep that has ended. A stopped sweep counts as failed.</summary>
    public static ExitCode GetExitCode(Sweep sweep) =>
        sweep.Status.State == State.Succeeded ? ExitCode.Ok : ExitCode.Failed;

    /// <summary>Connects to the sweeps that the command line means. A folder that the user names wins over any server.</summary>
    public static ClusterConnection Connect(ParseResult arguments)
    {
        var (server, credentials) = (arguments.GetValue(Arguments.Server)!, GetCredentials(arguments));
        if (arguments.GetResult(Arguments.Results) is { Implicit: false })
        {
            var isServerNamed = arguments.GetResult(Arguments.Server) is { Implicit: false };
            return NearestServer.ConnectToFolder(
                arguments.GetValue(Arguments.Results)!,
                server,
                isServerNamed,
                credentials
            );
        }

        return Arguments.NamesServer(arguments)
            ? new(server, credentials)
            : NearestServer.Connect(Arguments.UsualResults, server, credentials);
    }

    public static Credentials GetCredentials(ParseResult arguments) =>
        Credentials.Create(
            arguments.GetValue(Arguments.Server)!,
            arguments.GetValue(Arguments.Authority),
            Environment.GetEnvironmentVariable("DIVCO_TOKEN")
        );

    public static ExitCode WriteState(Sweep sweep, Terminal terminal)
    {
        if (terminal.Json)
        {
            terminal.WriteJson(sweep);
        }
        else
        {
            terminal.Out.WriteLine(
                $"{sweep.Id} {Display.Format(sweep.Status.State)}{(sweep.Status.Reason.Length > 0 ? ": " + sweep.Status.Reason : "")}"
            );
        }

        return ExitCode.Ok;
    }
}
