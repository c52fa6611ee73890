using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Evaluator for trained models on one data set. It generates images for the conditions of the test split and compares them with the real images. It
/// analyses the real images only once. On devices of the same hardware class (same device model and libtorch version), the same model and settings
/// give the same metrics, bit for bit.
/// </summary>
/// <remarks>Not thread-safe.</remarks>
public sealed class Evaluator : IDisposable
{
    private readonly EvaluationSettings _settings;
    private readonly Dataset _training;
    private readonly Dataset _test;
    private readonly BatchRunner _runner;
    private readonly EvaluationNets _nets;
    private readonly IReadOnlyList<RealStatistics> _real;

    /// <summary>Opens the networks and analyses the real images.</summary>
    /// <param name="training">Training images. They define the bins of NDB and JSD.</param>
    /// <param name="test">Test images. They provide the conditions.</param>
    /// <param name="cacheFolder">Folder of the real images' features. Several processes can share it.</param>
    /// <param name="device">Device for the networks. Evaluated models must be on the same device.</param>
    /// <param name="runner">Runs all work of the evaluator. Its number of threads doesn't change the metrics.</param>
    /// <exception cref="EvaluationException">A setting is out of range, or a network can't be used.</exception>
    /// <exception cref="InsufficientMemoryException">The features of all images don't fit into memory.</exception>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public Evaluator(
        EvaluationSettings settings,
        Dataset training,
        Dataset test,
        string cacheFolder,
        ComputeDevice device,
        BatchRunner runner
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(cacheFolder);
        TorchRuntime.EnterThread();
        _settings = settings;
        _training = training;
        _test = test;
        _runner = runner;
        _nets = new EvaluationNets(settings, training, cacheFolder, device);
        try
        {
            _real = RealStatistics.Compute(settings, _nets, training, test, runner);
        }
        catch
        {
            _nets.Dispose();
            throw;
        }
    }

    /// <summary>Largest number of images that an evaluation generates at once on a thread.</summary>
    public static int Rows => EvaluationPlan.Rows;

    /// <inheritdoc cref="MetricSets.FindMissing"/>
    public IReadOnlyDictionary<string, string> LeftOut => MetricSets.FindMissing(_settings, _real);

    /// <summary>Compares the images of two folders. Conditions are unknown, so there are no metrics that need them.</summary>
    /// <param name="images">The images to evaluate.</param>
    /// <param name="real">The images to compare them with.</param>
    /// <exception cref="EvaluationException">There are too few images, a setting is out of range, or a network can't be used.</exception>
    public static EvaluationResult Compare(
        EvaluationSettings settings,
        LabelledImages images,
        LabelledImages real,
        string cacheFolder,
        ComputeDevice device,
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
        using var evaluator = new Evaluator(settings, real, real, cacheFolder, device, runner);
        var plan = EvaluationPlan.Create(chosen.Length);
        return evaluator.Evaluate(
            evaluator.Supply(plan, (_, number, chw) => images.CopyImage(chosen[number], chw), isReal: true),
            step: null
        );
    }

    /// <summary>Computes the metrics of a trained model.</summary>
    /// <param name="model">Model that was created with the test split, so that it has the same conditions.</param>
    /// <exception cref="EvaluationException">The model was created with another data set.</exception>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public EvaluationResult Evaluate(TrainedModel model) =>
        Evaluate(GeneratedImages.Create(model.Task, _settings, _nets, CheckDataset(model)), model.Step);

    /// <summary>
    /// Computes the same metrics for real images instead of generated ones. The results show the best values that a generator can reach.
    /// </summary>
    /// <inheritdoc cref="Evaluate(TrainedModel)"/>
    public EvaluationResult EvaluateReal(TrainedModel model)
    {
        var real = RealImages.CreateStandIns(_training, _test, model.Task.Conditions, _settings.Seed);
        return Evaluate(Supply(CreatePlan(model), real, isReal: true), step: null);
    }

    /// <summary>Returns how many images <see cref="EvaluateReal"/> repeats, because there are too few real ones.</summary>
    public int CountRepeatedRealImages(TrainedModel model)
    {
        return RealImages.CountRepeats(_training, _test, model.Task.Conditions, _settings.Samples, _settings.Seed);
    }

    /// <summary>Computes the metrics of images that imitate a generator, for tests with known results.</summary>
    internal EvaluationResult EvaluateImitation(TrainedModel model, StandIn images) =>
        Evaluate(Supply(CreatePlan(model), images, isReal: false), model.Step);

    public void Dispose() => _nets.Dispose();

    /// <summary>Returns the test images, after checking that the model has their conditions.</summary>
    private Dataset CheckDataset(TrainedModel model) =>
        model.Dataset.Sha256 == _test.Sha256
            ? _test
            : throw new EvaluationException(
                $"the model was created with images of {model.Dataset.Name}, not with the test split of {_test.Name}; create it with the test split"
            );

    private EvaluationPlan CreatePlan(TrainedModel model) =>
        EvaluationPlan.Create(CheckDataset(model), model.Task.Conditions, _settings.Samples, _settings.Seed);

    /// <summary>Prepares the evaluation of images that no generator makes.</summary>
    private GeneratedImages Supply(EvaluationPlan plan, StandIn images, bool isReal)
    {
        return new GeneratedImages(_settings, _nets, _test, plan, Upload, isReal);

        Tensor Upload(SampleChunk chunk) =>
            RealImages.Upload(_nets.Device, _test, [.. Enumerable.Range(chunk.First, chunk.Rows)], (number, chw) =>
                images(chunk.Condition, number, chw)
            );
    }

    /// <param name="step">Null for real images.</param>
    private EvaluationResult Evaluate(GeneratedImages images, int? step)
    {
        if (images.Calls.Count == 0)
        {
            throw new EvaluationException(
                $"none of the metrics {string.Join(", ", _settings.Metrics)} exists for {(step is null ? "real images of " : "")}{_test.Name}: mode_coverage and mode_hits exist only for {Modes.DatasetName} and "
                    + $"{Fills.DatasetName}, l1_error and l1_best_of_20 only for pairs of images; choose other metrics"
            );
        }

        TorchRuntime.EnterThread();
        return new EvaluationResult(
            step,
            images.Calls.Where(call => call.IsPairs == images.Calls[0].IsPairs).Sum(call => call.Chunk.Rows),
            MetricSets.Compute(_settings, _nets, _real, images, images.ComputeAll(_runner), _runner)
        );
    }
}
