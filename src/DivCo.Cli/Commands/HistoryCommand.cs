using System.CommandLine;
using System.Globalization;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary><c>divco history</c>: prints one row for each step that a trial reported.</summary>
internal static class HistoryCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        using var call = connection.Sweeps.History(
            new HistoryRequest { TrialId = arguments.GetValue(Arguments.Trial) },
            connection.Deadline
        );
        var reports = new List<MetricsReport>();
        await foreach (var report in call.ResponseStream.ReadAllAsync(cancel))
        {
            if (terminal.Json)
            {
                terminal.WriteJson(report);
            }
            else
            {
                reports.Add(report);
            }
        }

        if (!terminal.Json)
        {
            var names = KnownMetrics.Sort(reports.SelectMany(report => report.Metrics.Keys));
            terminal.Out.WriteLine(string.Join(',', ["step", "at", .. names]));
            foreach (var report in reports)
            {
                terminal.Out.WriteLine(
                    string.Join(
                        ',',
                        [
                            $"{report.Step}",
                            report.At?.ToDateTimeOffset().ToString("O") ?? "",
                            .. names.Select(name =>
                                report.Metrics.TryGetValue(name, out var value)
                                    ? value.ToString("R", CultureInfo.InvariantCulture)
                                    : ""
                            ),
                        ]
                    )
                );
            }
        }

        return ExitCode.Ok;
    }
}
