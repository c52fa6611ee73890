using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>Networks of an evaluation. A network is null if no metric needs it.</summary>
internal sealed class EvaluationNets : IDisposable
{
    /// <summary>
    /// Lowest useful accuracy of a classifier, on a scale from guessing (0) to always right (1). Below it, the classifier is too weak to
    /// compare images.
    /// </summary>
    private const double MinSkill = 0.25;

    private readonly Classifier? _classifier;

    /// <param name="cacheFolder">Folder with the classifiers that earlier evaluations have trained.</param>
    /// <param name="progress">
    /// Reports the progress of the classifier's training, from 0 to 1. Not called if the folder already has the classifier.
    /// </param>
    /// <exception cref="EvaluationException">An exported network can't be used.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    public EvaluationNets(
        EvaluationSettings settings,
        Dataset training,
        Dataset test,
        string cacheFolder,
        ComputeDevice device,
        CancellationToken abort,
        Action<double>? progress = null
    )
    {
        Device = device;
        var wantsFeatures = settings.Wants([.. EvaluationMetrics.FeatureMetrics]);
        var wantsPerceptual = settings.Wants(EvaluationMetrics.Perceptual);
        try
        {
            if (wantsFeatures && settings.FeatureNetwork is { } features)
            {
                Features = new ExportedFeatures(
                    features,
                    test.Channels,
                    test.ImageSize,
                    device,
                    ExportedFeatures.MostFeatures
                );
            }

            if (wantsPerceptual && settings.PerceptualNetwork is { } perceptual)
            {
                Perceptual = new ExportedFeatures(perceptual, test.Channels, test.ImageSize, device);
            }

            if ((wantsFeatures && Features is null) || (wantsPerceptual && Perceptual is null))
            {
                var data = ClassifierData.Create(training);
                _classifier = new ClassifierCache(cacheFolder, device, settings.ClassifierSamples).Open(
                    data,
                    ClassifierData.Create(test),
                    settings.Seed,
                    abort,
                    progress
                );
                Warning = WarningFor(_classifier.Accuracy, data.Classes);
            }
        }
        catch
        {
            Dispose();
            throw;
        }

        Features ??= wantsFeatures ? _classifier : null;
        Perceptual ??= wantsPerceptual ? _classifier : null;
    }

    /// <summary>The reason why the metrics can't be trusted. Null if they can.</summary>
    public string? Warning { get; }

    public ComputeDevice Device { get; }

    public IFeatureNet? Features { get; }

    public IPerceptualNet? Perceptual { get; }

    /// <summary>Returns a warning if a classifier is hardly better than guessing. Null if it's good enough.</summary>
    internal static string? WarningFor(double accuracy, int classes)
    {
        var chance = 1.0 / classes;
        return accuracy < chance + (MinSkill * (1 - chance))
            ? FormattableString.Invariant(
                $"the classifier that compares images recognizes only {accuracy:P0} of the test images, and guessing would get {chance:P0}, so its metrics mean little; train on more images, or compare them with exported networks, such as InceptionV3 and LPIPS"
            )
            : null;
    }

    public void Dispose()
    {
        _classifier?.Dispose();
        (Features as ExportedFeatures)?.Dispose();
        (Perceptual as ExportedFeatures)?.Dispose();
    }
}
