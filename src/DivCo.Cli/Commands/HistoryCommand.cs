using System.CommandLine;
using System.Text;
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
            // Tools such as cut and awk stumble over the mark, so only a file that needs it gets it.
            var header = CsvText.FormatLine(["step", "at", .. names.Select(HistoryTable.NameColumn)]);
            terminal.Out.WriteLine(
                terminal.IsInteractive || Ascii.IsValid(header) ? header : CsvText.ByteOrderMark + header
            );
        }

        foreach (var report in reports.OrderBy(report => report.Step))
        {
            var values = names.Select(object? (name) => report.Metrics.TryGetValue(name, out var value) ? value : null);
            terminal.WriteResult(
                report,
                CsvText.FormatLine([report.Step, $"{report.At?.ToDateTimeOffset():O}", .. values])
            );
        }
    }
}
