using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco load</c>: finds a checkpoint and its trusted code, so that <c>Trial.load</c> can build the step in the user's process.</summary>
internal static class LoadCommand
{
    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel) =>
        OfflineCheckpoint.UseAsync(arguments, terminal, checkpoint => Prepare(checkpoint, arguments, terminal), cancel);

    private static void Prepare(OfflineCheckpoint checkpoint, ParseResult arguments, Terminal terminal)
    {
        var name = arguments.GetValue(Arguments.Checkpoint);
        var required = new RequiredWay(
            TrainingWay.Python,
            $"{name} trains a built-in task, which is compiled into divco, so there is no PyTorch module to load; "
                + "trial.export(folder) writes its weights and generator.py, whose load(folder) returns the generator"
        );
        required.Check(TrainingWay.Of(checkpoint.Config.Spec));
        checkpoint.RequireValidatedWeights(arguments);
        var config = checkpoint.LocateCode(arguments.GetValue(Arguments.TrustCode)).Config;
        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "loaded");
        terminal.WriteResult(
            LoopHalf.PrepareLoading(config, checkpoint.Folder, checkpoint.Manifest, folder),
            $"copied {name} to {folder}; to build its loop, call Trial.load in Python"
        );
    }
}
