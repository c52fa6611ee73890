using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary><c>divco download</c>: fetches a whole sweep, one checkpoint or one picture. Never overwrites anything.</summary>
internal static class DownloadCommand
{
    public static readonly Argument<string> Address = new("id")
    {
        Description =
            "<sweep> for all its results; <sweep>/<index> for a trial's best checkpoint; add @<step> or @last for another one",
    };

    public static readonly Option<bool> Picture = new("--picture")
    {
        Description = "Download only the sample picture of the trial's best checkpoint; add @last for the newest one",
    };

    public static readonly Option<string?> To = new("--to")
    {
        Description = "Folder to download into (default: results for a sweep, otherwise the current folder)",
        HelpName = "folder",
    };

    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Address)!;
        var isPicture = arguments.GetValue(Picture);
        if (
            CheckpointAddress.Parse(id) is not { } address
            || (isPicture && address.Step is not (null or CheckpointAddress.Last))
        )
        {
            var steps = isPicture ? "optionally with @last" : "optionally with @<step>, @best or @last";
            throw new CommandException(
                ExitCode.Usage,
                $"'{id}' is not a valid id; expected <sweep> or <sweep>/<index>, {steps}"
            );
        }

        using var connection = NearestServer.Connect(arguments, cancel, address.Sweep);
        var sweep = await connection.GetSweepAsync(address.Sweep, cancellationToken: cancel);
        var transfer = new Transfer(connection, terminal, cancel);
        var isWhole = SweepId.IsValid(id) && !isPicture;
        var to = arguments.GetValue(To) ?? (isWhole ? Arguments.UsualResults : ".");
        var (path, files, leftOut) = (isWhole, isPicture) switch
        {
            (true, _) => await transfer.DownloadAsync(id, folder: "", to),
            (_, true) => new Download(await DownloadPictureAsync(address.ChooseTrial(sweep)), 1, []),
            _ => await transfer.DownloadAsync(await BestCheckpoint.ChooseAsync(connection, address, terminal), to),
        };
        foreach (var one in leftOut.Where(one => !one.Lost))
        {
            terminal.WriteNotice($"left out: {one}");
        }

        var warning = sweep.HasEnded() ? "" : $"; the sweep is still {sweep.Status.State.Describe()}";
        var advice = isWhole
            ? $"\nto use its best trial: {new NextCommands().UseAt(ShellText.Quote(path), sweep)}"
            : "";
        terminal.WriteResult(
            new
            {
                id,
                path = Path.GetFullPath(path),
                files,
                leftOut,
            },
            $"{path}: {CountText.Format(files, "file")}{warning}{advice}"
        );
        if (leftOut.Where(one => one.Lost).ToList() is [_, ..] lost)
        {
            throw new CommandException(ExitCode.Failed, [.. lost.Select(one => $"the download is incomplete: {one}")]);
        }

        async Task<string> DownloadPictureAsync(TrialId trial)
        {
            var (_, status) = address.Step is null ? await connection.GetSweepOrTrial($"{trial}") : default;
            var name = Path.GetFileName(status?.ResultSample ?? "");
            return await transfer.DownloadPictureAsync(trial, name, to);
        }
    }
}
