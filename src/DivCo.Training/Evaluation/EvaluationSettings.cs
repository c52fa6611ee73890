using System.Text.Json;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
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

    /// <summary>Names of the metrics to compute, from <see cref="MetricNames.Evaluated"/>.</summary>
    public IReadOnlyCollection<string> Metrics { get; init; } = MetricNames.Evaluated;

    /// <summary>File of an exported network that computes features. Null to use the built-in features.</summary>
    public string? FeatureNetwork { get; init; }

    /// <summary>File of an exported network for perceptual distances. Null to use the built-in features.</summary>
    public string? PerceptualNetwork { get; init; }

    /// <summary>The real images whose features are compared with those of generated images.</summary>
    public Split Against { get; init; } = Split.Test;

    /// <summary>Seed of the latents and random choices. All trials must use the same seed, so that their metrics are comparable.</summary>
    public ulong Seed { get; init; }

    /// <summary>Largest number of bins for NDB and JSD.</summary>
    internal int MostBins { get; init; } = 100;

    internal bool WantsFeatures => Metrics.Any(metric => MinTestImages(metric) > 0);

    /// <summary>
    /// Returns the minimum number of real images for a metric of features. For example, metrics that use the k nearest neighbours of an image need
    /// k + 1 images. 0 for other metrics.
    /// </summary>
    public static int MinTestImages(string metric) =>
        metric switch
        {
            MetricNames.Frechet or MetricNames.FrechetError or MetricNames.Kernel or MetricNames.KernelError => 2,
            MetricNames.Precision or MetricNames.Recall => PrecisionRecall.Neighbours + 1,
            MetricNames.Density or MetricNames.Coverage => DensityCoverage.Neighbours + 1,
            _ => 0,
        };

    /// <summary>Returns the number of bins for so many images. With fewer than about 20 images in a bin, NDB's test would miss most differences.</summary>
    internal int CountBins(int images) => Math.Min(images, Math.Clamp(images / 20, 2, MostBins));

    internal bool Wants(params string[] metrics) => metrics.Any(Metrics.Contains);

    /// <exception cref="EvaluationException">A value is out of range. The message says what is allowed.</exception>
    internal void Check()
    {
        if (Samples is < MinSamples or > MaxSamples)
        {
            throw new EvaluationException($"samples is {Samples}; allowed: {MinSamples} to {MaxSamples}");
        }

        if (Metrics.Except(MetricNames.Evaluated).FirstOrDefault() is { } unknown)
        {
            throw new EvaluationException(
                $"metrics contains \"{unknown}\"; allowed: {string.Join(", ", MetricNames.Evaluated)}{NearestKey.Suggest(unknown, MetricNames.Evaluated)}"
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
/// <param name="CacheFolder">Folder of the real images' features. Several processes can share it.</param>
public sealed record TrialEvaluation(
    int Every,
    int ImagesPerStep,
    EvaluationSettings Settings,
    Dataset Test,
    string CacheFolder
)
{
    internal static FieldDefault EveryDefault => new("checkpoint.every") { OfTrial = trial => trial.Checkpoint?.Every };

    internal static FieldRule NetworkRule => NetworkFields.EvaluationRule;

    /// <summary>Parses the evaluation settings of a trial. Null if the trial isn't evaluated.</summary>
    /// <param name="test">Opens the test split of the trial's data set.</param>
    /// <param name="cacheFolder">Folder of the real images' features.</param>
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
        "Features to compare images by: the built-in ones (ResNet18 for photos), or those of an exported network such as InceptionV3 (relative to the sweep file).",
        RuleFrom = nameof(NetworkRule),
        WhenAbsent = NetworkFields.BuiltIn,
        When = nameof(FieldConditions.Evaluation)
    )]
    [Setting(
        "evaluation.perceptual",
        "Network for perceptual_diversity: the built-in one (ResNet18 for photos), or an exported network such as LPIPS (relative to the sweep file).",
        RuleFrom = nameof(NetworkRule),
        WhenAbsent = NetworkFields.BuiltIn,
        When = nameof(FieldConditions.Evaluation)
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
        Converters = { new NonFiniteAsNullConverter() },
    };

    /// <inheritdoc cref="MetricSet.Merge"/>
    public IReadOnlyDictionary<string, double> Metrics => MetricSet.Merge(Sets);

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
                Figures = Metrics,
                Sets = Sets.Select(set => new
                {
                    set.Net,
                    set.Against,
                    set.Direction,
                    Figures = set.Metrics,
                }),
            },
            _json
        );
}
