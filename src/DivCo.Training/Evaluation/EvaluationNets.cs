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

    /// <param name="cacheFolder">Folder of the <see cref="FeatureCache"/>.</param>
    /// <exception cref="EvaluationException">An exported network can't be used.</exception>
    /// <exception cref="InsufficientMemoryException">The features of all images don't fit into memory.</exception>
    /// <exception cref="OperationCanceledException">The runner was cancelled.</exception>
    public EvaluationNets(
        EvaluationSettings settings,
        Dataset training,
        Dataset test,
        string cacheFolder,
        ComputeDevice device,
        BatchRunner runner
    )
    {
        (Device, Cache) = (device, new FeatureCache(cacheFolder));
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

            var length = wantsFeatures ? Features?.Length ?? ClassifierNetwork.Features : 0;
            BatchRunner.CheckMemory(
                EstimateBytes(settings, training, length),
                HostMemory.Bytes,
                $"comparing {settings.Samples} images",
                "use fewer samples"
            );
            if ((wantsFeatures && Features is null) || (wantsPerceptual && Perceptual is null))
            {
                var data = ClassifierData.Create(training);
                _classifier = new ClassifierCache(cacheFolder, device, settings.ClassifierSamples).Open(
                    data,
                    ClassifierData.Create(test),
                    settings.Seed,
                    runner.Abort,
                    share =>
                        runner.Progress?.Invoke(
                            "training the classifier that compares images (once per data set)",
                            share
                        )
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

    public FeatureCache Cache { get; }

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

    /// <summary>Estimates the memory that the metrics need.</summary>
    /// <param name="features">Number of features per image.</param>
    internal static long EstimateBytes(EvaluationSettings settings, Dataset training, int features)
    {
        // The features of real and generated images are float32, and one of the sets has two float64 copies. The pixels have a whitened copy.
        var real = Math.Min(settings.Samples, RealImages.Create(training).Count);
        var pixels = 2L * sizeof(float) * real * RealStatistics.DimensionsOf(settings, training).Length;
        return (((3L * sizeof(float)) + (2 * sizeof(double))) * settings.Samples * features) + pixels;
    }

    public void Dispose()
    {
        _classifier?.Dispose();
        (Features as ExportedFeatures)?.Dispose();
        (Perceptual as ExportedFeatures)?.Dispose();
    }
}
