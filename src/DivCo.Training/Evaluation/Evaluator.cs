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
    private readonly EvaluationNets _nets;
    private readonly IReadOnlyList<RealStatistics> _real;

    /// <summary>Opens the networks and analyses the real images. This may train the classifier first, which takes one to two minutes.</summary>
    /// <param name="training">Training images. They define the bins of NDB and JSD, and the classifier is trained on them.</param>
    /// <param name="test">Test images.</param>
    /// <param name="cacheFolder">Folder of trained classifiers. Several processes can share it.</param>
    /// <param name="device">Device for the networks. Evaluated models must be on the same device.</param>
    /// <param name="progress">
    /// Reports the progress of the classifier's training, from 0 to 1. Not called if the folder already has the classifier.
    /// </param>
    /// <exception cref="EvaluationException">A setting is out of range, or an exported network can't be used.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    public Evaluator(
        EvaluationSettings settings,
        Dataset training,
        Dataset test,
        string cacheFolder,
        ComputeDevice device,
        CancellationToken abort,
        Action<double>? progress = null
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(cacheFolder);
        settings.Check();
        TorchRuntime.EnterThread();
        (_settings, _training, _test) = (settings, training, test);
        _nets = new EvaluationNets(settings, training, test, cacheFolder, device, abort, progress);
        try
        {
            _real = RealStatistics.Compute(settings, _nets, training, test, abort);
        }
        catch
        {
            _nets.Dispose();
            throw;
        }
    }

    /// <summary>The reason why the metrics can't be trusted. Null if they can.</summary>
    public string? Warning => _nets.Warning;

    /// <summary>Computes the metrics of a trained model.</summary>
    /// <param name="model">Model that was created with the test split, so that it has the same conditions.</param>
    /// <param name="progress">Reports the progress, from 0 to 1.</param>
    /// <exception cref="EvaluationException">The model was created with another data set.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    public EvaluationResult Evaluate(TrainedModel model, CancellationToken abort, Action<double>? progress = null) =>
        Evaluate(model, standIn: null, isReal: false, progress, abort);

    /// <summary>
    /// Computes the same metrics for real images instead of generated ones. The results show the best values that a generator can reach.
    /// </summary>
    /// <inheritdoc cref="Evaluate(TrainedModel, CancellationToken, Action{double}?)"/>
    public EvaluationResult EvaluateReal(TrainedModel model, CancellationToken abort, Action<double>? progress = null)
    {
        var real = RealImages.CreateStandIns(_training, _test, model.Task.Conditions, _settings.Seed);
        return Evaluate(model, real, isReal: true, progress, abort);
    }

    /// <summary>Returns how many images <see cref="EvaluateReal"/> repeats, because there are too few real ones.</summary>
    public int CountRepeatedRealImages(TrainedModel model)
    {
        return RealImages.CountRepeats(_training, _test, model.Task.Conditions, _settings.Samples, _settings.Seed);
    }

    /// <summary>Computes the metrics of images that imitate a generator, for tests with known results.</summary>
    internal EvaluationResult EvaluateImitation(TrainedModel model, StandIn images, CancellationToken abort) =>
        Evaluate(model, images, isReal: false, progress: null, abort);

    public void Dispose() => _nets.Dispose();

    private EvaluationResult Evaluate(
        TrainedModel model,
        StandIn? standIn,
        bool isReal,
        Action<double>? progress,
        CancellationToken abort
    )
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

        byte[][] results =
        [
            .. images.Calls.Select(
                (call, i) =>
                {
                    abort.ThrowIfCancellationRequested();
                    progress?.Invoke((double)i / images.Calls.Count);
                    return call.Compute(images);
                }
            ),
        ];
        return new EvaluationResult(
            isReal ? null : model.Step,
            EvaluationCall.CountImages(images.Calls),
            MetricSets.Compute(_settings, _nets, _real, images, results)
        );
    }
}
