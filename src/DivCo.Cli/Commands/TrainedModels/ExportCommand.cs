using System.CommandLine;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Tasks.Gan;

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
        var own = checkpoint.Config.Step is null
            ? null
            : PythonStepExport.Write(checkpoint.Folder, checkpoint.Manifest, folder);
        var files = own is null
            ? ModelExport.Write(checkpoint.Config, checkpoint.Folder, checkpoint.Manifest, folder)
            : [.. own.Files, .. ModelExport.WriteValues(checkpoint.Manifest, folder)];

        string?[] notices = [checkpoint.VersionWarning, own?.Warning];
        notices.OfType<string>().ToList().ForEach(terminal.WriteNotice);

        List<string> lacks = [.. (own?.Lacks ?? []).Select(lack => $"warning: {lack}")];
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
                files = files.Select(file => Path.Combine(folder, file)),
                frozen = own?.Frozen,
                lacks = own?.Lacks ?? [],
            },
            string.Join('\n', [$"{string.Join(", ", files)} in {folder}; README.md says how to load them", .. lacks])
        );
    }
}
