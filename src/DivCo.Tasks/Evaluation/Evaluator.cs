using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// The metrics of <see cref="MetricNames.Evaluated"/>, for the checkpoints of one trial. It has any <see cref="Sampler"/> generate images for the
/// test rows, and compares them with real images. It analyses the real images only once. On devices of the same hardware class, the same weights and
/// settings give the same metrics, bit for bit.
/// </summary>
public sealed class Evaluator : IDisposable
{
    private readonly EvaluationSettings _settings;
    private readonly Comparison _training;
    private readonly Comparison _test;
    private readonly EvaluationNets _nets;
    private readonly FeatureCache _cache;
    private readonly Lock _gate = new();
    private IReadOnlyList<RealStatistics>? _real;

    /// <summary>Opens the networks.</summary>
    /// <param name="sampler">A sampler of the trial. It isn't kept.</param>
    /// <param name="training">Training rows. They define the bins of NDB and JSD.</param>
    /// <param name="test">The rows that provide the conditions.</param>
    /// <param name="cacheFolder">Folder of the real images' features. Several processes can share it.</param>
    /// <exception cref="EvaluationException">A setting is out of range, or a network can't be used.</exception>
    /// <exception cref="InsufficientMemoryException">The features of all images don't fit into memory.</exception>
    public Evaluator(EvaluationSettings settings, Sampler sampler, DataRows training, DataRows test, string cacheFolder)
    {
        ArgumentException.ThrowIfNullOrEmpty(cacheFolder);
        settings.Check();
        _settings = settings;
        _training = new(training, sampler.IsRandom);
        _test = new(test, sampler.IsRandom);
        _cache = new(cacheFolder);
        var plan = EvaluationPlan.Create(_test, settings.Samples, settings.Seed);
        _nets = new EvaluationNets(settings, _training, sampler.Features);
        Images = new(settings, _nets, _test, plan, isReal: false);
    }

    /// <summary>Largest number of images that an evaluation has at once on a thread.</summary>
    public static int Rows => EvaluationPlan.Rows;

    /// <summary>The calls that evaluate a checkpoint.</summary>
    internal GeneratedImages Images { get; }

    /// <summary>Compares the images of two folders. Conditions are unknown, so there are no metrics that need them.</summary>
    /// <param name="images">The images to evaluate.</param>
    /// <param name="real">The images to compare them with.</param>
    /// <exception cref="EvaluationException">There are too few images, a setting is out of range, or a network can't be used.</exception>
    public static EvaluationResult Compare(
        EvaluationSettings settings,
        LabelledImages images,
        LabelledImages real,
        string cacheFolder,
        FeatureSource features,
        BatchRunner runner
    )
    {
        var least = MetricNames.Evaluated.Max(EvaluationSettings.MinTestImages);
        if (Math.Min(images.Count, real.Count) < least)
        {
            throw new EvaluationException(
                $"expected at least {least} images in each folder, found {images.Count} and {real.Count}"
            );
        }

        var chosen = RealImages.Choose(images.Count, settings.Samples, settings.Seed);
        settings = settings with
        {
            Metrics = [.. settings.Metrics.Except([MetricNames.Perceptual])],
            MostBins = settings.CountBins(chosen.Length),
        };
        var sampler = new StandInSampler(real, features, (_, number, chw) => images.CopyImage(chosen[number], chw));
        var rows = new DataRows(real);
        using var evaluator = new Evaluator(settings, sampler, rows, rows, cacheFolder);
        return evaluator.EvaluateStandIns(sampler, EvaluationPlan.Create(chosen.Length), runner);
    }

    /// <summary>Analyses the real images, unless that was done before.</summary>
    /// <param name="runner">Its number of threads doesn't change the metrics.</param>
    /// <returns>The requested metrics that are left out because there are too few real images, each with what it needs.</returns>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public IReadOnlyDictionary<string, string> AnalyseRealImages(BatchRunner runner) =>
        MetricSets.FindMissing(_settings, GetReal(runner));

    /// <summary>Computes the metrics of a checkpoint.</summary>
    /// <param name="step">The checkpoint's number of completed steps.</param>
    /// <exception cref="EvaluationException">None of the requested metrics exists for these data.</exception>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public EvaluationResult Evaluate(Sampler sampler, int step, BatchRunner runner) =>
        Evaluate(Images, sampler, step, runner);

    /// <summary>Computes the same metrics for real images instead of generated ones. They show the best values that a generator can reach.</summary>
    /// <inheritdoc cref="Evaluate(Sampler, int, BatchRunner)" path="/exception"/>
    public EvaluationResult EvaluateReal(Sampler sampler, BatchRunner runner) =>
        EvaluateStandIns(
            new StandInSampler(
                _test.Rows.Dataset,
                sampler.Features,
                RealImages.CreateStandIns(_training, _test, _settings.Seed)
            ),
            EvaluationPlan.Create(_test, _settings.Samples, _settings.Seed),
            runner
        );

    /// <summary>Returns how many images <see cref="EvaluateReal"/> repeats, because there are too few real ones.</summary>
    public int CountRepeatedRealImages() =>
        RealImages.CountRepeats(_training, _test, _settings.Samples, _settings.Seed);

    public void Dispose() => _nets.Dispose();

    /// <summary>Computes the metrics from the results of all calls of <see cref="Images"/>. Any thread may call it.</summary>
    internal IReadOnlyDictionary<string, double> ComputeMetrics(IEnumerable<byte[]> results, BatchRunner runner) =>
        MetricSet.Merge(MetricSets.Compute(_settings, _nets, GetReal(runner), Images, results, runner));

    private IReadOnlyList<RealStatistics> GetReal(BatchRunner runner)
    {
        var reference = _settings.Against == Split.Train ? _training : _test;
        lock (_gate)
        {
            return _real ??= [
                .. reference.Names.Select(
                    (_, direction) =>
                        new RealStatistics(_settings, _nets, _cache, _training, reference, direction, runner)
                ),
            ];
        }
    }

    private EvaluationResult EvaluateStandIns(StandInSampler sampler, EvaluationPlan plan, BatchRunner runner) =>
        Evaluate(new GeneratedImages(_settings, _nets, _test, plan, isReal: true), sampler, step: null, runner);

    /// <param name="step">Null for real images.</param>
    private EvaluationResult Evaluate(GeneratedImages images, Sampler sampler, int? step, BatchRunner runner)
    {
        if (images.Calls.Count == 0)
        {
            var data = _test.Rows.Dataset.Name;
            throw new EvaluationException(
                $"none of the metrics {string.Join(", ", _settings.Metrics)} exists for {(step is null ? "real images of " : "")}{data}: mode_coverage and mode_hits exist only for {Modes.DatasetName} and "
                    + $"{Fills.DatasetName}, l1_error and l1_best_of_20 only for pairs of images; choose other metrics"
            );
        }

        return new EvaluationResult(
            step,
            images.Calls.Where(call => call.IsPairs == images.Calls[0].IsPairs).Sum(call => call.Rows),
            MetricSets.Compute(_settings, _nets, GetReal(runner), images, images.ComputeAll(sampler, runner), runner)
        );
    }
}
