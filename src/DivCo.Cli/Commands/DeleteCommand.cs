using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary><c>divco delete</c>: deletes a sweep and all its results after confirmation.</summary>
internal static class DeleteCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.Sweep)!;
        using var connection = SweepCommands.Connect(arguments);
        var sweep = await connection.Sweeps.GetAsync(
            new GetSweepRequest { Id = id },
            ClusterConnection.WithDeadline(cancel)
        );
        if (!arguments.GetValue(Arguments.Yes) && !IsConfirmed(sweep, terminal))
        {
            terminal.WriteInfo($"{id} was not deleted");
            return ExitCode.Ok;
        }

        var kept = connection.Folder is { } results
            ? await DeleteFolderAsync(sweep, results, arguments, terminal, cancel)
            : await DeleteAsync(connection, id, cancel);
        if (kept.Count > 0)
        {
            var named = string.Join(", ", kept.Take(5).Select(Display.FormatPath));
            terminal.WriteInfo($"kept, because divco didn't write them: {named}{(kept.Count > 5 ? ", ..." : "")}");
        }

        if (terminal.Json)
        {
            terminal.WriteJson(new JsonObject { ["id"] = id, ["deleted"] = true });
        }
        else
        {
            terminal.Out.WriteLine($"{id} was deleted");
        }

        return ExitCode.Ok;
    }

    /// <returns>The files that stay in the sweep's folder.</returns>
    private static async Task<IReadOnlyList<string>> DeleteAsync(
        ClusterConnection connection,
        string id,
        CancellationToken cancel
    ) =>
        (
            await connection.Sweeps.DeleteAsync(
                new DeleteSweepRequest { Id = id },
                ClusterConnection.WithDeadline(cancel)
            )
        ).KeptFiles;

    private static bool IsConfirmed(Sweep sweep, Terminal terminal)
    {
        if (Console.IsInputRedirected)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"can't ask for confirmation, because standard input is not a terminal; to delete {sweep.Id}, add --yes"
            );
        }

        terminal.Error.Write(
            $"delete {sweep.Id} ({Display.Format(sweep.Status.State)}, {Display.Count(sweep.Status.Trials.Count, "trial")}) with all checkpoints and pictures in {(sweep.IsOnThisMachine() ? Display.FormatPath(sweep.Status.Results) : "the cluster")}? [y/N] "
        );
        return Console.ReadLine()?.Trim().ToLowerInvariant() is "y" or "yes";
    }

    /// <summary>Deletes a sweep from a results folder that no server uses.</summary>
    /// <returns>The files that stay in the sweep's folder.</returns>
    private static async Task<IReadOnlyList<string>> DeleteFolderAsync(
        Sweep sweep,
        string results,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        await LeftoverServers.WaitForExitAsync(results, "name its address with --server", terminal.WriteInfo, cancel);
        var files = new SweepFolder(sweep.Status.Results);
        if (!DiskRoom.Has(results, 16 * DiskRoom.ForServer))
        {
            // No server can start on a full disk, so free the space first.
            files.BeginDeletion();
        }

        using var folder = new ResultsFolder(results);
        await DeleteRecordsAsync(sweep, folder, arguments, terminal, cancel);
        files.BeginDeletion();
        return files.EndDeletion();
    }

    /// <summary>Starts a server without devices, because only a server can remove a sweep from the folder's records.</summary>
    private static async Task DeleteRecordsAsync(
        Sweep sweep,
        ResultsFolder folder,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        const string name = "silo-0";
        var server = new LocalServerOptions(
            arguments.GetValue(Arguments.ServerPath),
            name,
            folder.Path,
            "cpu:0",
            folder.Log(name),
            folder.ReadyFile(name)
        );
        await using var servers = await ServerGroup.StartAsync([server], terminal.WriteInfo, cancel);
        using var connection = new ClusterConnection(servers.Addresses[0], Credentials.None);
        try
        {
            await connection.Sweeps.StopAsync(
                new StopRequest { Id = sweep.Id },
                ClusterConnection.WithDeadline(cancel)
            );
            await new SweepFollower(
                sweep.Id,
                () => servers.Addresses,
                Credentials.None,
                ServerGroup.OutageTimeout,
                TimeProvider.System
            )
                .FollowAsync(cancel)
                .LastAsync(cancel);
            await DeleteAsync(connection, sweep.Id, cancel);
        }
        catch (RpcException unknown) when (unknown.StatusCode == StatusCode.NotFound)
        {
            // There are no records to remove: the results come from another machine, or the server has finished the deletion by itself.
        }
    }
}
