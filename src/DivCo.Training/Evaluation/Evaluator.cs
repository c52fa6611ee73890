using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Torch;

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

    /// <summary>Opens the networks and analyses the real images. This may train the classifier first, which takes one to two minutes.</summary>
    /// <param name="training">Training images. They define the bins of NDB and JSD, and the classifier is trained on them.</param>
    /// <param name="test">Test images.</param>
    /// <param name="cacheFolder">Folder of trained classifiers and the real images' features. Several processes can share it.</param>
    /// <param name="device">Device for the networks. Evaluated models must be on the same device.</param>
    /// <param name="runner">Runs all work of the evaluator. Its number of threads doesn't change the metrics.</param>
    /// <exception cref="EvaluationException">A setting is out of range, or an exported network can't be used.</exception>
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
        settings.Check();
        TorchRuntime.EnterThread();
        (_settings, _training, _test, _runner) = (settings, training, test, runner);
        _nets = new EvaluationNets(settings, training, test, cacheFolder, device, runner);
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

    /// <summary>The reason why the metrics can't be trusted. Null if they can.</summary>
    public string? Warning => _nets.Warning;

    /// <summary>Computes the metrics of a trained model.</summary>
    /// <param name="model">Model that was created with the test split, so that it has the same conditions.</param>
    /// <exception cref="EvaluationException">The model was created with another data set.</exception>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public EvaluationResult Evaluate(TrainedModel model) => Evaluate(model, standIn: null, isReal: false);

    /// <summary>
    /// Computes the same metrics for real images instead of generated ones. The results show the best values that a generator can reach.
    /// </summary>
    /// <inheritdoc cref="Evaluate(TrainedModel)"/>
    public EvaluationResult EvaluateReal(TrainedModel model)
    {
        var real = RealImages.CreateStandIns(_training, _test, model.Task.Conditions, _settings.Seed);
        return Evaluate(model, real, isReal: true);
    }

    /// <summary>Returns how many images <see cref="EvaluateReal"/> repeats, because there are too few real ones.</summary>
    public int CountRepeatedRealImages(TrainedModel model)
    {
        return RealImages.CountRepeats(_training, _test, model.Task.Conditions, _settings.Samples, _settings.Seed);
    }

    /// <summary>Computes the metrics of images that imitate a generator, for tests with known results.</summary>
    internal EvaluationResult EvaluateImitation(TrainedModel model, StandIn images) =>
        Evaluate(model, images, isReal: false);

    public void Dispose() => _nets.Dispose();

    private EvaluationResult Evaluate(TrainedModel model, StandIn? standIn, bool isReal)
    {
        if (model.Dataset.Sha256 != _test.Sha256)
        {
            throw new EvaluationException(
                $"the model was created with images of {model.Dataset.Name}, not with the test split of {_test.Name}; create it with the test split"
            );
        }

        TorchRuntime.EnterThread();
        var images = new GeneratedImages(model.Task, _settings, _nets, _test, standIn, isReal);
        if (images.Calls.Count == 0)
        {
            throw new EvaluationException(
                $"none of the metrics {string.Join(", ", _settings.Metrics)} exists for {(isReal ? "real images of " : "")}{_test.Name}: mode_coverage and mode_hits exist only for {Modes.DatasetName} and "
                    + $"{Fills.DatasetName}, l1_error and l1_best_of_20 only for pairs of images; choose other metrics"
            );
        }

        return new EvaluationResult(
            isReal ? null : model.Step,
            EvaluationCall.CountImages(images.Calls),
            MetricSets.Compute(_settings, _nets, _real, images, images.ComputeAll(_runner), _runner)
        );
    }
}
