using System.CommandLine;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary><c>divco export</c>: writes a checkpoint's networks in formats that users of PyTorch or TorchSharp can load.</summary>
internal static class ExportCommand
{
    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        OfflineCheckpoint.UseAsync(
            arguments,
            terminal,
            checkpoint => Export(checkpoint, arguments, terminal),
            cancel,
            onlyWeights: true
        );

    private static void Export(OfflineCheckpoint checkpoint, ParseResult arguments, Terminal terminal)
    {
        checkpoint.RequireValidatedWeights(arguments);
        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "exported");
        var export = checkpoint.Half.Export(checkpoint.Config, checkpoint.Folder, checkpoint.Manifest, folder);
        string?[] notices = [checkpoint.VersionWarning, export.Warning];
        notices.OfType<string>().ToList().ForEach(terminal.WriteNotice);

        List<string> lacks = [.. export.Lacks.Select(lack => $"warning: {lack}")];
        string?[] warnings = [AnyStep.WarnOfApproximation(checkpoint.Manifest), .. notices, .. lacks];
        foreach (var warning in warnings.OfType<string>())
        {
            File.AppendAllText(Path.Combine(folder, "README.md"), $"\n{MarkdownText.Escape(warning)}\n");
        }

        terminal.WriteResult(
            new
            {
                checkpoint = checkpoint.Folder,
                step = checkpoint.Manifest.Step,
                approximation = checkpoint.Manifest.Approximation,
                files = export.Files.Select(file => Path.Combine(folder, file)),
                frozen = export.Frozen,
                lacks = export.Lacks,
            },
            string.Join(
                '\n',
                [$"{string.Join(", ", export.Files)} in {folder}; README.md says how to load them", .. lacks]
            )
        );
    }
}
