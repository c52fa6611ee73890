using System.CommandLine;
using System.Text;
using System.Text.Json.Nodes;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;

namespace DivCo.Cli.Commands;

/// <summary><c>divco import</c>: converts the sweep file of another tool.</summary>
internal static class ImportCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var path = arguments.GetValue(Arguments.Foreign)!;
        var findings = new List<Finding>();
        var tree = YamlReader.Read(ReadText(path), findings);
        if (tree is null || findings.Count > 0)
        {
            throw new CommandException(
                ExitCode.Usage,
                string.Join('\n', findings.Select(finding => finding.ToString(path, "error")))
            );
        }

        if (ImportedFile.DetectFormat(tree) is not { } tool)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{path} has an unknown format; expected a W&B sweep (method, parameters), a Katib experiment (kind: Experiment) or a Determined experiment (searcher, hyperparameters)"
            );
        }

        var names = (arguments.GetValue(Arguments.Names) ?? [])
            .Select(pair => pair.Split('='))
            .GroupBy(pair => pair[0])
            .ToDictionary(pair => pair.Key, pair => pair.Last()[1]);
        var sweep = ImportedFile.Read(tree, names);
        var hasGpus = await LocalMachine.HasGpusAsync(ServerExecutable.Locate(null), terminal, cancel);
        var file = sweep.Write($"From {tool}, {Path.GetFileName(path)}", hasGpus == true);
        if (terminal.Json)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["file"] = file,
                    ["left"] = new JsonArray([.. sweep.UnconvertedLines.Select(line => JsonValue.Create(line))]),
                }
            );
            return ExitCode.Ok;
        }

        terminal.Out.Write(file);
        if (sweep.UnconvertedLines.Count > 0)
        {
            terminal.WriteError(
                $"{Display.Count(sweep.UnconvertedLines.Count, "line")} could not be converted; comments in the file say why"
            );
        }

        return ExitCode.Ok;
    }

    private static string ReadText(string path)
    {
        try
        {
            return SweepFile.ReadText(path)
                ?? throw new CommandException(ExitCode.Usage, $"{path} is larger than {YamlReader.MaxBytes} bytes");
        }
        catch (DecoderFallbackException)
        {
            throw new CommandException(ExitCode.Usage, $"{path} is not UTF-8");
        }
    }
}
