using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Spectre.Console;

namespace DivCo.Cli.Commands;

/// <summary><c>divco top</c>: shows the sweeps, trials and devices of a cluster. In a terminal, refreshes them every second.</summary>
internal static class TopCommand
{
    /// <summary>Maximum number of unfinished sweeps to show. Any further ones are only counted.</summary>
    private const int MaxSweeps = 50;

    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = SweepCommands.Connect(arguments);
        var first = await QueryAsync(connection, cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["sweeps"] = new JsonArray([.. first.Sweeps.Select(SweepJson.Message)]),
                    ["devices"] = new JsonArray([.. first.Devices.Select(SweepJson.Message)]),
                    ["warnings"] = new JsonArray([.. first.Warnings.Select(warning => (JsonNode)warning)]),
                }
            );
            return ExitCode.Ok;
        }

        var console = terminal.CreateConsole();
        if (!terminal.IsInteractive)
        {
            console.Write(first.Render(console.Profile.Width));
            return ExitCode.Ok;
        }

        using var timer = new PeriodicTimer(_period);
        await terminal.ShowTableAsync(first.Render(console.Profile.Width), isKept: true, async (screen, draw) =>
        {
            while (await timer.WaitForNextTickAsync(cancel))
            {
                draw((await QueryAsync(connection, cancel)).Render(screen.Profile.Width));
            }
        });
        return ExitCode.Ok;
    }

    private static async Task<ClusterOverview> QueryAsync(ClusterConnection connection, CancellationToken cancel)
    {
        var unfinished = FindUnfinished(await connection.ListSweepsAsync(cancel));
        var sweeps = await Task.WhenAll(
            unfinished
                .Take(MaxSweeps)
                .Select(sweep =>
                    connection
                        .Sweeps.GetAsync(new GetSweepRequest { Id = sweep.Id }, ClusterConnection.WithDeadline(cancel))
                        .ResponseAsync
                )
        );
        var cluster = await connection.Cluster.ListDevicesAsync(new(), ClusterConnection.WithDeadline(cancel));
        return new ClusterOverview(sweeps, unfinished.Count - sweeps.Length, cluster.Devices, cluster.Warnings);
    }

    /// <summary>
    /// Returns the sweeps that haven't ended. Sweeps with running trials come first, then all others. In both groups, the newest sweep is first.
    /// </summary>
    internal static IReadOnlyList<Sweep> FindUnfinished(IEnumerable<Sweep> sweeps) =>
        [
            .. sweeps
                .Where(sweep => !sweep.HasEnded())
                .OrderByDescending(sweep => sweep.Status.Counts?.Running > 0)
                .ThenByDescending(sweep => sweep.Status.SubmittedAt?.ToDateTimeOffset()),
        ];
}
