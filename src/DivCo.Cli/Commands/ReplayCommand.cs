using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco replay</c>: makes all decisions of a sweep again and compares them, or shows what another stopping rule or search method would have done.
/// This command finds the recorded decisions, and runs divco-server to do the work.
/// </summary>
internal static class ReplayCommand
{
    private const string FileName = "decisions.jsonl";

    public static readonly Option<string?> Rule = new("--with")
    {
        Description =
            "Simulate another stopping rule on the recorded curves, such as asha,eta=4 or median; none lets every trial finish",
        HelpName = "rule",
    };

    public static readonly Option<string?> Method = new("--method")
    {
        Description = "Simulate another search method, such as random, which chooses among the recorded trials",
        HelpName = "method",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var executable = ServerExecutable.Find(arguments.GetValue(Arguments.ServerPath));
        var temporary = Path.Combine(Path.GetTempPath(), $"divco-{Guid.NewGuid():N}");
        try
        {
            string[] given =
            [
                .. new[] { Rule, Method }
                    .Where(option => arguments.GetValue(option) is not null)
                    .SelectMany(option => (string[])[option.Name, arguments.GetValue(option)!]),
            ];
            return await OfflineServer.RunAsync(
                executable,
                [
                    "replay",
                    await GetFileAsync(arguments, temporary, cancel),
                    .. given,
                    .. terminal.Json ? (string[])["--output", "json"] : [],
                ],
                null,
                terminal.Out.WriteLine,
                terminal.RelayError,
                cancel
            );
        }
        finally
        {
            if (Directory.Exists(temporary))
            {
                Directory.Delete(temporary, recursive: true);
            }
        }
    }

    private static async Task<string> GetFileAsync(ParseResult arguments, string temporary, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.Sweep)!;
        using var connection = SweepCommands.Connect(arguments);
        if (connection.IsFolder)
        {
            var path = Path.GetFullPath(Path.Combine(arguments.GetValue(Arguments.Results)!, id, FileName));
            return File.Exists(path)
                ? path
                : throw new CommandException(
                    ExitCode.NotFound,
                    $"{path} not found; the sweep doesn't exist, or an earlier release ran it without recording its decisions"
                );
        }

        using var call = connection.Sweeps.Decisions(new DecisionsRequest { Id = id }, cancellationToken: cancel);
        return (await Download.ToFolderAsync(call.ResponseStream, temporary, cancel))[0].Path;
    }
}
