using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Board;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary><c>divco history</c>: prints one row for each step that a trial reported.</summary>
internal static class HistoryCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        using var call = connection.Sweeps.History(
            new HistoryRequest { TrialId = arguments.GetValue(Arguments.Trial) },
            connection.Deadline
        );
        var reports = await call.ResponseStream.ReadAllAsync(cancel).ToListAsync(cancel);
        var names = KnownMetrics.Sort(reports.SelectMany(report => report.Metrics.Keys));
        if (!terminal.Json)
        {
            terminal.Out.WriteLine(
                string.Join(
                    ',',
                    ["step", "at", .. names.Select(name => TrialsCsv.Quote(HistoryTable.NameColumn(name)))]
                )
            );
        }

        foreach (var report in reports.OrderBy(report => report.Step))
        {
            var values = names.Select(name => report.Metrics.TryGetValue(name, out var value) ? $",{value:R}" : ",");
            terminal.WriteResult(report, $"{report.Step},{report.At?.ToDateTimeOffset():O}{string.Concat(values)}");
        }
    }
}
