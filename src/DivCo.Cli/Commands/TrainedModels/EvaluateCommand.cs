using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Commands;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco evaluate</c>: computes metrics that compare a checkpoint's images with the real images held back for testing.
/// </summary>
internal static class EvaluateCommand
{
    private const string Classifier = "classifier";

    public static readonly Option<int> Samples = Arguments.Count(
        "--samples",
        "Images to generate",
        EvaluationSettings.MaxSamples,
        EvaluationSettings.UsualSamples,
        EvaluationSettings.MinSamples
    );
    public static readonly Option<string?> Features = new("--features")
    {
        Description =
            "classifier (default), trained once on this machine with the dataset; or FILE.pt2, an exported network such as InceptionV3",
        HelpName = "net",
    };
    public static readonly Option<string?> Perceptual = new("--perceptual")
    {
        Description = "classifier (default), or FILE.pt2, an exported network such as LPIPS",
        HelpName = "net",
    };
    public static readonly Option<string[]> Metrics = new("--metrics")
    {
        Description = "Metrics to compute (default: all)",
        HelpName = "name",
        AllowMultipleArgumentsPerToken = true,
    };
    public static readonly Option<ulong?> Seed = Arguments.Seed(
        "Random seed; metrics are only comparable with the same one (default: 0)"
    );
    public static readonly Option<bool> Real = new("--real")
    {
        Description = "Evaluate real images of the dataset instead of generated ones, as a baseline",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var settings = new EvaluationSettings
        {
            Samples = arguments.GetValue(Samples),
            Metrics = arguments.GetValue(Metrics) is { Length: > 0 } some ? some : EvaluationMetrics.All,
            FeatureNetwork = await TestNetworkAsync(Features, arguments, cancel),
            PerceptualNetwork = await TestNetworkAsync(Perceptual, arguments, cancel),
            Seed = arguments.GetValue(Seed) ?? 0,
        };
        var isReal = arguments.GetValue(Real);
        return await Inference.RunAsync(
            arguments,
            terminal,
            inference => Evaluate(inference, settings, isReal, terminal),
            cancel
        );
    }

    private static void Evaluate(Inference inference, EvaluationSettings settings, bool isReal, Terminal terminal)
    {
        var (checkpoint, sizes) = (inference.Checkpoint, inference.Checkpoint.Config.Model);
        var rows = sizes.CountRowsPerCall(Evaluator.Rows);
        var runner = inference.FitIntoMemory(
            (long)rows * sizes.ImageSize.Pixels,
            $"a batch of {CountText.Format(rows, "image")}"
        );
        terminal.WriteRemark("reading the images of the data set");
        var (training, test) = (checkpoint.OpenDataset(Split.Train), checkpoint.OpenDataset(Split.Test));
        using var evaluator = new Evaluator(settings, training, test, CacheFolder.Features, inference.Device, runner);
        if (evaluator.Warning is { } warning)
        {
            terminal.WriteRemark($"warning: {warning}");
        }

        using var model = checkpoint.CreateModel(test, inference.Device);
        if (isReal && evaluator.CountRepeatedRealImages(model) is > 0 and var repeats)
        {
            terminal.WriteRemark(
                $"warning: {repeats} of the {settings.Samples} real images are repeats. This lowers recall and coverage, and recall can fall to 0. "
                    + "Use fewer --samples"
            );
        }

        var result = isReal ? evaluator.EvaluateReal(model) : evaluator.Evaluate(model);
        terminal.WriteResult(JsonNode.Parse(result.ToJson())!, FormatResult(result));
    }

    /// <summary>Tests the network that an option names, and returns its path. Null for the classifier, which needs no file.</summary>
    private static async Task<string?> TestNetworkAsync(
        Option<string?> option,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        if (arguments.GetValue(option) is not ({ } file and not Classifier))
        {
            return null;
        }

        if (!file.EndsWith(".pt2", StringComparison.Ordinal))
        {
            throw new CommandException(ExitCode.Usage, $"{option.Name} {file}: must be {Classifier} or FILE.pt2");
        }

        var path = Path.GetFullPath(file);
        return await NetworkTest.RunAsync(path, cancel) is ({ } error, _)
            ? throw new CommandException(
                ExitCode.Failed,
                [.. error.Split('\n').Select(line => $"{option.Name} {file}: {line}")]
            )
            : path;
    }

    private static string FormatResult(EvaluationResult result) =>
        string.Join(
            '\n',
            (string[])
                [
                    $"{(result.Step is { } step ? $"step {step}" : "real images")}, {CountText.Format(result.Images, "image")}",
                    .. result.Sets.SelectMany(set =>
                        (string[])
                            [
                                $"{set.Net}, against {set.Against}",
                                .. set.Metrics.Select(figure => $"  {figure.Key, -24} {figure.Value:0.#####}"),
                            ]
                    ),
                ]
        );
}
