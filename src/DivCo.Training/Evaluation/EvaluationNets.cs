using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.PythonSteps;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>Networks of an evaluation. A network is null if no metric needs it.</summary>
internal sealed class EvaluationNets : IDisposable
{
    /// <param name="cacheFolder">Folder of the <see cref="FeatureCache"/>.</param>
    /// <exception cref="EvaluationException">A network can't be used.</exception>
    /// <exception cref="InsufficientMemoryException">The features of all images don't fit into memory.</exception>
    public EvaluationNets(EvaluationSettings settings, Dataset training, string cacheFolder, ComputeDevice device)
    {
        settings.Check();
        Device = device;
        Cache = new FeatureCache(cacheFolder);
        try
        {
            var arePhotos = ImageDescription.ArePhotos(training, training.Channels);
            var form = new ImageForm(training.Channels, training.ImageSize, arePhotos);
            var host = StepHost.Beside(device);
            Features = settings.WantsFeatures
                ? FeatureNet.Open(FeatureUse.Distribution, settings.FeatureNetwork, form, device, host)
                : null;
            Perceptual = settings.Wants(MetricNames.Perceptual)
                ? FeatureNet.Open(FeatureUse.Perceptual, settings.PerceptualNetwork, form, device, host)
                : null;
            BatchRunner.CheckMemory(
                EstimateBytes(settings, training, Features?.Length ?? 0),
                HostMemory.Bytes,
                $"comparing {settings.Samples} images",
                "use fewer samples"
            );
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    public ComputeDevice Device { get; }

    public FeatureCache Cache { get; }

    public IFeatureNet? Features { get; }

    /// <summary>The squared distance between this network's features of two images is their perceptual distance.</summary>
    public IFeatureNet? Perceptual { get; }

    /// <summary>Estimates the memory that the metrics need.</summary>
    /// <param name="features">Number of features per image.</param>
    internal static long EstimateBytes(EvaluationSettings settings, Dataset training, int features)
    {
        // The features of real and generated images are float32, and one of the sets has three float64 copies. The pixels have a whitened copy.
        var real = Math.Min(settings.Samples, RealImages.Targets(training).Sum(target => target.Count));
        var pixels = 2L * sizeof(float) * real * RealStatistics.DimensionsOf(settings, training).Length;
        return (((3L * sizeof(float)) + (3 * sizeof(double))) * settings.Samples * features) + pixels;
    }

    public void Dispose()
    {
        Features?.Dispose();
        Perceptual?.Dispose();
    }
}
