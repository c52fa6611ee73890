using System.Text.Json;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Rules;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>Settings of an evaluation. Metrics can only be compared if they come from the same settings and data set.</summary>
public sealed record EvaluationSettings
{
    public const int MinSamples = 100;
    public const int UsualSamples = 10_000;

    /// <summary>The features of this many images still fit into one array, with the longest features that are allowed.</summary>
    public const int MaxSamples = 100_000;

    /// <summary>Number of images to generate, and the maximum number of real images to compare them with.</summary>
    [Setting(
        "evaluation.samples",
        "Number of images that are generated and compared with the test images.",
        Min = MinSamples,
        Max = 50_000,
        Default = 2000,
        When = nameof(FieldConditions.Evaluation)
    )]
    public int Samples { get; init; } = UsualSamples;

    /// <summary>Names of the metrics to compute, from <see cref="EvaluationMetrics"/>.</summary>
    public IReadOnlyCollection<string> Metrics { get; init; } = EvaluationMetrics.All;

    /// <summary>File of an exported network that computes features. Null to use a classifier that is trained on the data set.</summary>
    public string? FeatureNetwork { get; init; }

    /// <summary>File of an exported network for perceptual distances. Null to use a classifier that is trained on the data set.</summary>
    public string? PerceptualNetwork { get; init; }

    /// <summary>Number of bins for NDB and JSD.</summary>
    public int Bins { get; init; } = 100;

    /// <summary>
    /// Seed of the latents, random choices and the classifier. All trials must use the same seed, so that their metrics are comparable.
    /// </summary>
    public ulong Seed { get; init; }

    internal int ClassifierSamples { get; init; } = ClassifierTraining.Samples;

    internal bool Wants(params ReadOnlySpan<string> metrics)
    {
        foreach (var metric in metrics)
        {
            if (Metrics.Contains(metric))
            {
                return true;
            }
        }

        return false;
    }

    /// <exception cref="EvaluationException">A value is out of range. The message says what is allowed.</exception>
    internal void Check()
    {
        if (Samples is < MinSamples or > MaxSamples)
        {
            throw new EvaluationException($"samples is {Samples}; allowed: {MinSamples} to {MaxSamples}");
        }

        if (Bins < 2 || Bins > Samples)
        {
            throw new EvaluationException($"bins is {Bins}; allowed: 2 to {Samples}, the number of samples");
        }

        if (Metrics.Except(EvaluationMetrics.All).FirstOrDefault() is { } unknown)
        {
            throw new EvaluationException(
                $"metrics contains \"{unknown}\"; allowed: {string.Join(", ", EvaluationMetrics.All)}{NearestKey.Suggest(unknown, EvaluationMetrics.All)}"
            );
        }
    }
}

/// <summary>Settings for evaluating a trial while it trains, on its own workers. They must be the same on all workers.</summary>
/// <param name="Every">Number of steps between evaluations, which happen at checkpoints. The last step is always evaluated.</param>
/// <param name="ImagesPerStep">
/// Maximum number of images that all workers together generate and evaluate between two steps. It limits how much the evaluation slows down training.
/// At least one batch of up to 50 images is always computed.
/// </param>
/// <param name="Test">The test split.</param>
/// <param name="CacheFolder">Folder of trained classifiers and the real images' features. Several processes can share it.</param>
public sealed record TrialEvaluation(
    int Every,
    int ImagesPerStep,
    EvaluationSettings Settings,
    Dataset Test,
    string CacheFolder
)
{
    internal static FieldDefault EveryDefault => new("checkpoint.every") { OfTrial = trial => trial.Checkpoint?.Every };

    internal static FieldRule FeaturesRule => NetworkFields.EvaluationRule("classifier", "none");

    internal static FieldRule PerceptualRule => NetworkFields.EvaluationRule("classifier");

    /// <summary>Parses the evaluation settings of a trial. Null if the trial isn't evaluated.</summary>
    /// <param name="test">Opens the test split of the trial's data set.</param>
    /// <param name="cacheFolder">Folder of trained classifiers and the real images' features.</param>
    /// <param name="networkFile">Converts the value of a field such as <c>evaluation.features</c> to the path of the network's file.</param>
    [Setting(
        "evaluation.every",
        "Steps between two evaluations; a multiple of checkpoint.every.",
        Type = typeof(int),
        Min = 1,
        Max = 10_000_000,
        DefaultFrom = nameof(EveryDefault),
        When = nameof(FieldConditions.Evaluation)
    )]
    // The lower limit is the number of images that the generator makes in one call. Above the upper limit, messages between ranks would
    // become too long.
    [Setting(
        "evaluation.images_per_step",
        "Maximum number of images that are generated and analysed between two steps, over all workers.",
        Type = typeof(int),
        Min = 50,
        Max = 5000,
        Default = 100,
        When = nameof(FieldConditions.Evaluation)
    )]
    [Setting(
        "evaluation.features",
        "Features to compare images by: those of a classifier that is first trained on the data set, or of an exported network (relative to the sweep file). With none, only metrics of pixels are computed.",
        RuleFrom = nameof(FeaturesRule),
        WhenAbsent = "classifier",
        When = nameof(FieldConditions.Evaluation)
    )]
    [Setting(
        "evaluation.perceptual",
        "Network for perceptual_diversity: the classifier, or an exported network such as LPIPS (relative to the sweep file).",
        RuleFrom = nameof(PerceptualRule),
        WhenAbsent = "classifier",
        When = nameof(FieldConditions.FeatureEvaluation)
    )]
    public static TrialEvaluation? Parse(
        TrialSpec trial,
        Func<Dataset> test,
        string cacheFolder,
        Func<string, string> networkFile
    )
    {
        return trial.Evaluation is { } evaluation
            ? new TrialEvaluation(
                evaluation.Every,
                evaluation.ImagesPerStep,
                TrialSettings.Read<EvaluationSettings>(trial) with
                {
                    Metrics = evaluation.Features == "none" ? EvaluationMetrics.PixelMetrics : EvaluationMetrics.All,
                    FeatureNetwork = FileOf(evaluation.Features),
                    PerceptualNetwork = FileOf(evaluation.Perceptual),
                },
                test(),
                cacheFolder
            )
            : null;

        string? FileOf(string value) => NetworkFields.IsEvaluationNetwork(value) ? networkFile(value) : null;
    }

    /// <summary>Tries the exported networks of a trial's evaluation on images of the trial's size, before any training.</summary>
    /// <param name="trial">A complete trial that names networks by their paths.</param>
    /// <param name="skipped">Paths to leave out.</param>
    /// <returns>An error for each network that doesn't fit.</returns>
    public static IReadOnlyList<Violation> CheckNetworks(
        TrialSpec trial,
        IReadOnlySet<string> skipped,
        ComputeDevice device
    )
    {
        var errors = new List<Violation>();
        Check("features", trial.Evaluation?.Features, ExportedFeatures.MostFeatures);
        Check("perceptual", trial.Evaluation?.Perceptual, int.MaxValue);
        return errors;

        void Check(string field, string? path, int longest)
        {
            if (path is null || !NetworkFields.IsEvaluationNetwork(path) || skipped.Contains(path))
            {
                return;
            }

            try
            {
                TorchRuntime.Initialise();
                TorchRuntime.EnterThread();
                using var _ = new ExportedFeatures(
                    path,
                    trial.Model.Channels,
                    ImageSize.Of(trial.Model.ImageSize),
                    device,
                    longest
                );
            }
            catch (EvaluationException e)
            {
                errors.Add(new Violation($"trial.evaluation.{field}", e.Message));
            }
        }
    }
}

/// <summary>
/// Thrown if an evaluation isn't possible, for example because of an invalid setting or the wrong weights. The message says what to do.
/// </summary>
public sealed class EvaluationException(string message, Exception? cause = null) : Exception(message, cause);

/// <summary>Metrics of a trained model, or of real images.</summary>
/// <param name="Step">Number of completed steps. Null for real images.</param>
/// <param name="Images">
/// Number of generated images that were compared with real ones. If there were none, the number of images that were compared with each other.
/// </param>
/// <param name="Sets">Metrics grouped by the network that computed them.</param>
public sealed record EvaluationResult(int? Step, int Images, IReadOnlyList<MetricSet> Sets)
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        WriteIndented = true,
        NewLine = "\n",
    };

    /// <summary>All metrics by name.</summary>
    public IReadOnlyDictionary<string, double> Metrics =>
        new SortedDictionary<string, double>(
            Sets.SelectMany(set => set.Metrics).ToDictionary(),
            StringComparer.Ordinal
        );

    /// <summary>
    /// Returns the result as JSON. The field <c>figures</c> has all metrics by name, and <c>sets</c> has the same metrics grouped by network. NaN and
    /// infinities become null.
    /// </summary>
    public string ToJson() =>
        JsonSerializer.Serialize(
            new
            {
                Step,
                Images,
                Figures = Finite(Metrics),
                Sets = Sets.Select(set => new
                {
                    set.Net,
                    set.Against,
                    Figures = Finite(set.Metrics),
                }),
            },
            _json
        );

    private static Dictionary<string, double?> Finite(IReadOnlyDictionary<string, double> figures) =>
        figures.ToDictionary(
            figure => figure.Key,
            figure => double.IsFinite(figure.Value) ? figure.Value : (double?)null
        );
}
