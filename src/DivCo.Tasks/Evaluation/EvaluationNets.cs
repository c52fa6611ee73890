using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>Networks of an evaluation. A network is null if no metric needs it.</summary>
internal sealed class EvaluationNets : IDisposable
{
    private readonly CancellationToken _kill;

    /// <exception cref="EvaluationException">A network can't be used.</exception>
    /// <exception cref="InsufficientMemoryException">The features of all images don't fit into memory.</exception>
    public EvaluationNets(EvaluationSettings settings, Comparison training, FeatureSource source)
    {
        _kill = source.Host.Kill;
        HardwareClass = source.HardwareClass;
        try
        {
            Features = settings.WantsFeatures ? Open(FeatureUse.Distribution, settings.FeatureNetwork) : null;
            Perceptual = settings.Wants(MetricNames.Perceptual)
                ? Open(FeatureUse.Perceptual, settings.PerceptualNetwork)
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

        IFeatureNet Open(FeatureUse use, ModuleFile? file) =>
            file is null ? source.Open(use, training.Form) : new ChildFeatures(use, file, training.Form, source.Host);
    }

    /// <summary>The class of the device that computes the features.</summary>
    public string HardwareClass { get; }

    public IFeatureNet? Features { get; }

    /// <summary>The squared distance between this network's features of two images is their perceptual distance.</summary>
    public IFeatureNet? Perceptual { get; }

    /// <summary>Returns the features of images, [images, F].</summary>
    /// <exception cref="EvaluationException">The network or its child has failed. That's no reason to end a training.</exception>
    public float[] Compute(IFeatureNet net, IReadOnlyCollection<float[]> images)
    {
        try
        {
            return net.ComputeFeatures(Comparison.Join(images));
        }
        catch (ChildException e) when (!_kill.IsCancellationRequested)
        {
            throw new EvaluationException(e.Message, e);
        }
    }

    public void Dispose()
    {
        Features?.Dispose();
        Perceptual?.Dispose();
    }

    /// <summary>Estimates the memory that the metrics need.</summary>
    /// <param name="features">Number of features per image.</param>
    private static long EstimateBytes(EvaluationSettings settings, Comparison training, int features)
    {
        // The features of real and generated images are float32, and one of the sets has three float64 copies. The pixels have a whitened copy.
        var real = Math.Min(settings.Samples, Enumerable.Range(0, training.Names.Count).Sum(training.CountReal));
        var pixels = 2L * sizeof(float) * real * RealStatistics.DimensionsOf(settings, training).Length;
        return (((3L * sizeof(float)) + (3 * sizeof(double))) * settings.Samples * features) + pixels;
    }
}
