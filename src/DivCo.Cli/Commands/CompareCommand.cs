using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Engine.Pictures;
using DivCo.Formats;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco compare</c>: draws the newest pictures of trials side by side, with their parameters and values.</summary>
internal static class CompareCommand
{
    public static readonly Argument<string[]> Trials = new("trials")
    {
        Description = "Two to eight trials: <sweep>/<index>, or <sweep> for its best trial",
        Arity = ArgumentArity.OneOrMore,
    };

    public static readonly Option<string> To = new("--to")
    {
        Description = "PNG file to write or replace",
        HelpName = "file",
        DefaultValueFactory = _ => "comparison.png",
    };

    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var ids = arguments.GetValue(Trials)!;
        var path = arguments.GetValue(To)!;
        if (FindErrors(ids, path).ToArray() is [_, ..] errors)
        {
            throw new CommandException(ExitCode.Usage, errors);
        }

        using var connection = NearestServer.Connect(arguments, cancel);
        List<(byte[] Png, string[] Caption)> pictures = [];
        foreach (var id in ids)
        {
            pictures.Add(await ReadPictureAsync(connection, id));
        }

        try
        {
            var png = PictureSheet.EncodePng(pictures.Select(one => (StoredPicture.Decode(one.Png), one.Caption)));
            Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(path))!);
            AtomicFile.Write(path, file => file.Write(png));
        }
        catch (InvalidDataException e)
        {
            throw new CommandException(ExitCode.Failed, $"a picture of {string.Join(", ", ids)} {e.Message}");
        }

        terminal.WriteResult(new { path = Path.GetFullPath(path) }, path);
    }

    private static IEnumerable<string> FindErrors(string[] ids, string path)
    {
        if (ids.Length is < 2 or > 8)
        {
            yield return $"expected 2 to 8 trials, found {ids.Length}; for example: divco compare SWEEP/0 SWEEP/1";
        }

        foreach (var id in ids.Where(id => CheckpointAddress.Parse(id) is not { Step: null }))
        {
            yield return $"'{id}' is not a valid id; expected <sweep> or <sweep>/<index>, without @";
        }

        if (!path.EndsWith(".png", StringComparison.OrdinalIgnoreCase))
        {
            yield return $"--to: expected a file that ends with .png, found '{path}'";
        }
    }

    private static async Task<(byte[] Png, string[] Caption)> ReadPictureAsync(ClusterConnection connection, string id)
    {
        var (sweep, named) = await connection.GetSweepOrTrial(id);
        var trial = named ?? sweep.Status.Trials[CheckpointAddress.Parse(id)!.ChooseTrial(sweep).Index];

        var picture = await connection.Checkpoints.DownloadSampleAsync(
            new() { TrialId = trial.Id, Name = Path.GetFileName(trial.ResultSample) },
            connection.Deadline
        );
        var values =
            from name in new[] { SweepTables.ComparedMetric(sweep), MetricNames.SpreadRatio }.Distinct()
            where trial.ResultMetric(name) is not null
            select $"{name} {trial.ResultMetric(name):G3}";
        string[] caption = [trial.Id, Display.FormatParameters(trial), string.Join(", ", values)];
        return (picture.Data.ToByteArray(), caption);
    }
}
