using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

internal static class CheckpointCommands
{
    public static async Task<ExitCode> ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = SweepCommands.Connect(arguments);
        var checkpoints = (
            await connection.Checkpoints.ListAsync(
                new() { TrialId = arguments.GetValue(Arguments.Trial) },
                ClusterConnection.WithDeadline(cancel)
            )
        ).Checkpoints;
        if (terminal.Json)
        {
            terminal.WriteJson(new Protocol.V1.ListCheckpointsResponse { Checkpoints = { checkpoints } });
            return ExitCode.Ok;
        }

        terminal.WriteTable(
            "no checkpoints yet",
            [
                "checkpoint",
                "step",
                MetricNames.Heading(MetricNames.EnergyDistance),
                "diversity",
                "weights sha256",
                "path",
            ],
            checkpoints.Select(checkpoint =>
                (string[])
                    [
                        checkpoint.Name,
                        $"{checkpoint.Step}",
                        checkpoint.Metrics.TryGetValue(MetricNames.EnergyDistance, out var distance)
                        && double.IsFinite(distance)
                            ? MetricNames.FormatEnergyDistance(distance)
                            : Show(checkpoint, MetricNames.EnergyDistance),
                        Show(checkpoint, MetricNames.Diversity),
                        checkpoint.WeightsSha256,
                        Display.FormatPath(checkpoint.Path),
                    ]
            )
        );
        return ExitCode.Ok;
    }

    private static string Show(Protocol.V1.Checkpoint checkpoint, string metric) =>
        Terminal.FormatNumber(checkpoint.Metrics.TryGetValue(metric, out var value) ? value : null);

    public static async Task<ExitCode> DownloadAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trial = arguments.GetValue(Arguments.Trial)!;
        var asked = arguments.GetValue(Arguments.CheckpointName);
        using var connection = SweepCommands.Connect(arguments);
        var all = (
            await connection.Checkpoints.ListAsync(new() { TrialId = trial }, ClusterConnection.WithDeadline(cancel))
        ).Checkpoints;
        var name = (
            asked is null ? all.LastOrDefault() : all.FirstOrDefault(checkpoint => checkpoint.Name == asked)
        )?.Name
            ?? throw new CommandException(
                ExitCode.NotFound,
                asked is null
                    ? $"{trial} has no checkpoint yet"
                    : $"{trial} has no checkpoint {asked}; available: {string.Join(", ", all.Select(checkpoint => checkpoint.Name))}"
            );
        using var call = connection.Checkpoints.Download(
            new() { TrialId = trial, Name = name },
            cancellationToken: cancel
        );
        var files = await Download.ToNewFolderAsync(
            call.ResponseStream,
            arguments.GetValue(Arguments.To)!,
            name,
            cancel
        );
        return Download.PrintFiles(files, terminal);
    }
}

/// <summary>Options of <c>generate</c>, <c>export</c> and <c>evaluate</c>. divco-server checks them and sets the defaults.</summary>
internal static class CheckpointOptions
{
    public static readonly Option<string[]> Condition = new("--condition")
    {
        Description = "Name or number of a condition; can be repeated (default: a few representative ones)",
        HelpName = "condition",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string[]> Input = new("--input")
    {
        Description = "Image or folder of images to translate; can be repeated. Only for the tasks paired and unpaired",
        HelpName = "path",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string?> From = Text(
        "--from",
        "domain",
        "Domain of the --input images if the model has two domains: A (default) or B"
    );
    public static readonly Option<string?> Count = Text("--count", "count", "Images per condition (default: 16)");
    public static readonly Option<string?> Latent = Text(
        "--latent",
        "kind",
        "random: independent latent codes (default); walk: a path between latent codes, also as an animated picture"
    );
    public static readonly Option<string?> Seed = Text(
        "--seed",
        "seed",
        "Seed of the latent codes (default: the trial's own, as in its sample pictures; 0 for an evaluation)"
    );
    public static readonly Option<string?> Split = Text(
        "--split",
        "part",
        "Part of the dataset for conditions that are images: test (default) or train"
    );
    public static readonly Option<string?> Dataset = Text(
        "--dataset",
        "folder",
        "Folder of the images that the trial was trained on (default: where its sweep has them)"
    );
    public static readonly Option<string?> Samples = Text("--samples", "count", "Images to generate (default: 10000)");
    public static readonly Option<string?> Features = Text(
        "--features",
        "net",
        "classifier (default), trained once on this machine with the dataset; or FILE.pt2, an exported network such as InceptionV3"
    );
    public static readonly Option<string?> Perceptual = Text(
        "--perceptual",
        "net",
        "classifier (default), or FILE.pt2, an exported network such as LPIPS"
    );
    public static readonly Option<string[]> Metrics = new("--metrics")
    {
        Description = "Metrics to compute (default: all)",
        HelpName = "name",
        AllowMultipleArgumentsPerToken = true,
    };
    public static readonly Option<bool> Real = new("--real")
    {
        Description = "Evaluate real images of the dataset instead of generated ones, as a baseline",
    };
    public static readonly Option<string?> Directory = Text(
        "--output-dir",
        "folder",
        "Output folder, new or empty (default: named after the command)"
    );

    private static Option<string?> Text(string name, string what, string description) =>
        new(name) { Description = description, HelpName = what };
}
