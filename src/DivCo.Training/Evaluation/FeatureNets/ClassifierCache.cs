using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>Trained classifiers in a <see cref="FeatureCache"/>. An entry has the parameters, followed by the accuracy.</summary>
/// <param name="folder">Folder of the cache, created when needed.</param>
/// <param name="device">Device for training and running the classifiers.</param>
/// <param name="samples">Number of samples for training a classifier.</param>
internal sealed class ClassifierCache(string folder, ComputeDevice device, int samples = ClassifierTraining.Samples)
{
    private readonly FeatureCache _cache = new(folder);

    /// <summary>
    /// Returns the classifier of a data set, and trains it if it isn't in the cache. The training takes one to two minutes on a CPU thread for 60,000
    /// images of 32 x 32.
    /// </summary>
    /// <param name="test">Test images, on which the classifier's accuracy is measured.</param>
    /// <param name="progress">Reports the progress of the training, from 0 to 1.</param>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled. The next call resumes the training.</exception>
    public Classifier Open(
        ClassifierData training,
        ClassifierData test,
        ulong seed,
        CancellationToken abort,
        Action<double>? progress = null
    )
    {
        var network = new ClassifierNetwork(training.Channels, training.ImageSize, training.Classes);
        var parameters = new FlatTensors(network.Parameters, device);
        var key =
            $"classifier {ClassifierTraining.Version}\n{training.Content}\n{test.Content}\n{training.Task} {seed} {samples}\n{device.HardwareClass}";
        try
        {
            var values = _cache.GetOrCompute(key, network.Parameters.Length + 1, Train, abort);
            parameters.Write(0, values.AsSpan(..^1));
            var sha256 = Convert.ToHexStringLower(SHA256.HashData(MemoryMarshal.AsBytes(values.AsSpan())));
            var name = FormattableString.Invariant(
                $"classifier of {training.Name} ({training.Task}, seed {seed}, {values[^1]:P1} right, weights {sha256[..12]})"
            );
            return new Classifier(name, values[^1], network, parameters);
        }
        catch
        {
            parameters.Dispose();
            throw;
        }

        float[] Train()
        {
            var unfinished = $"unfinished {key}";
            var saved = new ClassifierProgress(_cache, unfinished, progress);
            ClassifierTraining.Run(network, parameters, training, seed, samples, abort, saved);
            var trained = new float[network.Parameters.Length + 1];
            parameters.Read(0, trained.AsSpan(..^1));
            trained[^1] = (float)ClassifierTraining.Accuracy(network, parameters, test, abort);
            _cache.Remove(unfinished);
            return trained;
        }
    }
}
