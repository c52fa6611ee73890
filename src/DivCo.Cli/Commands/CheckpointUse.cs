using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>
/// The commands that use a checkpoint: <c>generate</c>, <c>export</c> and <c>evaluate</c>. If the checkpoint is on a cluster, they download it first.
/// Then they run divco-server, which does the work on this machine.
/// </summary>
internal static class CheckpointUse
{
    public static Task<ExitCode> GenerateAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        UseAsync(
            "generate",
            [
                CheckpointOptions.From,
                CheckpointOptions.Count,
                CheckpointOptions.Latent,
                CheckpointOptions.Seed,
                CheckpointOptions.Split,
                CheckpointOptions.Dataset,
                CheckpointOptions.Directory,
            ],
            [CheckpointOptions.Input, CheckpointOptions.Condition],
            [],
            arguments,
            terminal,
            cancel
        );

    public static Task<ExitCode> ExportAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        UseAsync("export", [CheckpointOptions.Directory], [], [], arguments, terminal, cancel);

    public static Task<ExitCode> EvaluateAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        UseAsync(
            "evaluate",
            [
                CheckpointOptions.Samples,
                CheckpointOptions.Features,
                CheckpointOptions.Perceptual,
                CheckpointOptions.Dataset,
                CheckpointOptions.Seed,
            ],
            [CheckpointOptions.Metrics],
            [CheckpointOptions.Real],
            arguments,
            terminal,
            cancel
        );

    private static async Task<ExitCode> UseAsync(
        string verb,
        IEnumerable<Option<string?>> options,
        Option<string[]>[] lists,
        Option<bool>[] flags,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var executable = ServerExecutable.Find(arguments.GetValue(Arguments.ServerPath));
        var temporary = Path.Combine(Path.GetTempPath(), $"divco-{Guid.NewGuid():N}");
        try
        {
            var (folder, original) = await GetFolderAsync(
                arguments.GetValue(Arguments.Checkpoint)!,
                temporary,
                arguments,
                cancel
            );
            string[] given =
            [
                .. options
                    .Where(option => arguments.GetValue(option) is not null)
                    .SelectMany(option => (string[])[option.Name, arguments.GetValue(option)!]),
            ];
            string[] listed =
            [
                .. lists.SelectMany(list =>
                    (arguments.GetValue(list) ?? []).SelectMany(value => (string[])[list.Name, value])
                ),
                .. flags.Where(flag => arguments.GetValue(flag)).Select(flag => flag.Name),
                .. original is not null && options.Contains(CheckpointOptions.Dataset)
                    ? (string[])["--original", original]
                    : [],
            ];
            return await OfflineServer.RunAsync(
                executable,
                [verb, folder, .. given, .. listed, .. terminal.Json ? (string[])["--output", "json"] : []],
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
                Deletion.Delete(new WorkingFolder(temporary));
            }
        }
    }

    /// <summary>
    /// Returns the folder of the checkpoint that the user named. If the checkpoint is on a cluster, downloads it to <paramref name="temporary"/>.
    /// </summary>
    /// <returns>The folder, and for a download its path on the server.</returns>
    private static async Task<(string Folder, string? Original)> GetFolderAsync(
        string text,
        string temporary,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        if (Directory.Exists(text))
        {
            return (Path.GetFullPath(text), null);
        }

        var (trial, step) = text.Split('@') is [var before, var after] ? (before, after) : (text, null);
        if (!TrialId.TryParse(trial, out _))
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"'{Violation.Shorten(text)}' is neither a folder nor a trial; expected a checkpoint folder, <sweep>/<index> or <sweep>/<index>@<step>"
            );
        }

        using var connection = SweepCommands.Connect(arguments);
        var all = (
            await connection.Checkpoints.ListAsync(new() { TrialId = trial }, ClusterConnection.WithDeadline(cancel))
        ).Checkpoints;
        var chosen = Choose(all, trial, step);
        if (connection.IsFolder)
        {
            return (chosen.Path, null);
        }

        using var call = connection.Checkpoints.Download(
            new() { TrialId = trial, Name = chosen.Name },
            cancellationToken: cancel
        );
        await Download.ToNewFolderAsync(call.ResponseStream, temporary, chosen.Name, cancel);
        return (Path.Combine(temporary, chosen.Name), chosen.Path);
    }

    /// <param name="step">Step or name of the checkpoint. Null for the last checkpoint.</param>
    private static Checkpoint Choose(IReadOnlyList<Checkpoint> all, string trial, string? step) =>
        (
            step is null
                ? all.LastOrDefault()
                : all.LastOrDefault(checkpoint =>
                    checkpoint.Name == step || (int.TryParse(step, out var number) && checkpoint.Step == number)
                )
        )
        ?? throw new CommandException(
            ExitCode.NotFound,
            step is null
                ? $"{trial} has no checkpoint yet"
                : $"{trial} has no checkpoint at step {step}; available steps: {string.Join(", ", all.Select(checkpoint => checkpoint.Step))}"
        );
}
