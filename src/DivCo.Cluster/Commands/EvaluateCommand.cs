using System.CommandLine;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The command <c>divco-server evaluate</c>: computes metrics that compare a checkpoint's images with the real images held back for testing.
/// </summary>
internal static class EvaluateCommand
{
    private const string Classifier = "classifier";

    private static readonly Argument<string> _checkpoint = OfflineCommand.Checkpoint();
    private static readonly Option<int> _samples = new("--samples")
    {
        DefaultValueFactory = _ => new EvaluationSettings().Samples,
        Description = "Images to generate",
    };
    private static readonly Option<string?> _features = new("--features")
    {
        Description = "classifier (default; trained here on the data set, once) or FILE.pt2, such as InceptionV3",
    };

    private static readonly Option<string?> _perceptual = new("--perceptual")
    {
        Description = "classifier (default) or FILE.pt2, such as LPIPS",
    };

    private static readonly Option<string[]> _metrics = new("--metrics")
    {
        Description = "Names of metrics (default: all)",
        AllowMultipleArgumentsPerToken = true,
    };
    private static readonly Option<ulong> _seed = new("--seed")
    {
        Description = "Random seed; metrics are only comparable with the same one (default: 0)",
    };
    private static readonly Option<bool> _real = new("--real")
    {
        Description = "Evaluate real images instead of generated ones",
    };
    private static readonly Option<string> _output = OfflineCommand.Output();

    public static Command Create() =>
        new Command("evaluate", "Compare the images of a checkpoint with the test images.")
        {
            _checkpoint,
            _samples,
            _features,
            _perceptual,
            _metrics,
            _seed,
            _real,
            OfflineCommand.Dataset,
            OfflineCommand.Original,
            _output,
        }.WithAction(Run);

    private static void Run(ParseResult parsed, CancellationToken cancel)
    {
        var settings = new EvaluationSettings
        {
            Samples = parsed.GetValue(_samples),
            Metrics = parsed.GetValue(_metrics) is { Length: > 0 } some ? some : EvaluationMetrics.All,
            FeatureNetwork = FileOf(_features, parsed),
            PerceptualNetwork = FileOf(_perceptual, parsed),
            Seed = parsed.GetValue(_seed),
        };
        ReportProgress("reading the checkpoint and the images of its data set");
        var checkpoint = OfflineCommand.OpenWithImages(parsed, _checkpoint);
        var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
        var (training, test) = (
            checkpoint.OpenDataset(Split.Train, dataRoot),
            checkpoint.OpenDataset(Split.Test, dataRoot)
        );
        try
        {
            var nets = ServerOptions.FeatureNetsIn(ServerSettings.UserData());
            ReportProgress("analysing the real images");
            using var evaluator = new Evaluator(settings, training, test, nets, ComputeDevice.Cpu, cancel, share =>
                ReportProgress(
                    $"training the classifier that compares images: {share * 100:0} % (once per data set, one to two minutes; resumes if interrupted)"
                )
            );
            if (evaluator.Warning is { } warning)
            {
                ReportProgress($"warning: {warning}");
            }

            using var model = checkpoint.CreateModel(test);
            var isReal = parsed.GetValue(_real);
            if (isReal && evaluator.CountRepeatedRealImages(model) is > 0 and var repeats)
            {
                ReportProgress(
                    $"warning: {repeats} of the {settings.Samples} real images are repeats. This lowers recall and coverage, and recall can fall to 0. "
                        + "Use fewer --samples"
                );
            }

            var tenth = -1;
            var result = isReal
                ? evaluator.EvaluateReal(model, cancel, Progress)
                : evaluator.Evaluate(model, cancel, Progress);
            Console.Out.WriteLine(parsed.GetValue(_output) == "json" ? OneLine(result.ToJson()) : FormatResult(result));

            void Progress(double share)
            {
                if ((int)(share * 10) > tenth)
                {
                    tenth = (int)(share * 10);
                    ReportProgress($"{(isReal ? "analysing real" : "generating")} images: {tenth}0 %");
                }
            }
        }
        catch (Exception e) when (e is EvaluationException or DatasetException)
        {
            throw new OfflineException(e.Message, e);
        }
    }

    /// <summary>Prints progress to standard error, because standard output is only for the results.</summary>
    private static void ReportProgress(string what) => Console.Error.WriteLine(what);

    /// <summary>Returns the path of the network that an option names. Null for the classifier, which needs no file.</summary>
    private static string? FileOf(Option<string?> option, ParseResult parsed) =>
        parsed.GetValue(option) switch
        {
            null or Classifier => null,
            var file when file.EndsWith(".pt2", StringComparison.Ordinal) => Path.GetFullPath(file),
            var other => throw new OfflineUsageException($"{option.Name} {other}: must be {Classifier} or FILE.pt2"),
        };

    private static string OneLine(string json) => string.Concat(json.Split('\n').Select(line => line.Trim()));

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
