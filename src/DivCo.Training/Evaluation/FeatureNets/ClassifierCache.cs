using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>
/// Cache of trained classifiers: a folder with one safetensors file for each classifier. Several processes can share it. The file name has a hash of
/// the training data and settings, and a hash of the file's content. If the content doesn't match its hash, the classifier is trained again.
/// </summary>
/// <param name="folder">Folder of the cache, created when needed.</param>
/// <param name="device">Device for training and running the classifiers.</param>
/// <param name="samples">Number of samples for training a classifier.</param>
internal sealed class ClassifierCache(string folder, ComputeDevice device, int samples = ClassifierTraining.Samples)
{
    private const string AccuracyTensor = "test_accuracy";
    private const string Ending = ".safetensors";
    private const long MaxBytes = 64 << 20;

    // One lock for each classifier, held while it's trained. If several devices of a process need the same classifier, only one of them trains it.
    private static readonly ConcurrentDictionary<string, SemaphoreSlim> _gates = [];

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
        try
        {
            var key = Key(training, test, seed);
            var gate = _gates.GetOrAdd(key, _ => new SemaphoreSlim(1));
            gate.Wait(abort);
            try
            {
                var (accuracy, sha256) = Read(key, parameters)
                    ?? Train(key, network, parameters, training, test, seed, progress, abort);
                var name = FormattableString.Invariant(
                    $"classifier of {training.Name} ({training.Task}, seed {seed}, {accuracy:P1} right, weights {sha256[..12]})"
                );
                return new Classifier(name, accuracy, network, parameters);
            }
            finally
            {
                gate.Release();
            }
        }
        catch
        {
            parameters.Dispose();
            throw;
        }
    }

    private string Key(ClassifierData training, ClassifierData test, ulong seed) =>
        Convert.ToHexStringLower(
            SHA256.HashData(
                Encoding.ASCII.GetBytes(
                    $"classifier {ClassifierTraining.Version}\ntraining={training.Sha256}\ntest={test.Sha256}\ntask={training.Task}\nseed={seed}\nsamples={samples}\n"
                        + $"size={training.ImageSize}\nchannels={training.Channels}\nhardware={device.HardwareClass}\n"
                        + Describe(training.Preparation)
                )
            )
        )[..32];

    /// <summary>
    /// Describes how images were prepared. Empty for data sets that are always prepared in the same way, so that classifiers in existing caches are
    /// still found.
    /// </summary>
    private static string Describe(ImagePreparation? preparation) =>
        preparation is null ? "" : $"load_size={preparation.LoadSize}\ncrop={preparation.Crop}\n";

    private (double Accuracy, string Sha256) Train(
        string key,
        ClassifierNetwork network,
        FlatTensors parameters,
        ClassifierData training,
        ClassifierData test,
        ulong seed,
        Action<double>? progress,
        CancellationToken abort
    )
    {
        var unfinished = Path.Combine(folder, $"{key}.unfinished");
        ClassifierTraining.Run(
            network,
            parameters,
            training,
            seed,
            samples,
            abort,
            new ClassifierProgress(unfinished, progress)
        );
        var accuracy = ClassifierTraining.Accuracy(network, parameters, test, abort);
        using var bytes = new MemoryStream();
        Safetensors.Write(
            bytes,
            [
                .. network.Parameters.Tensors.Select(tensor => new TensorRecord(
                    tensor.Name,
                    tensor.Shape,
                    ComputeDevice.Read<float>(parameters.Constants[tensor.Name])
                )),
                new TensorRecord(AccuracyTensor, [], new[] { (float)accuracy }),
            ]
        );
        var sha256 = Convert.ToHexStringLower(SHA256.HashData(bytes.ToArray()));
        Write(Path.Combine(folder, $"{key}-{sha256}{Ending}"), bytes.ToArray());
        Delete(unfinished);
        return ((float)accuracy, sha256);
    }

    /// <summary>Writes a file completely or not at all. If that fails, the classifier is trained again next time.</summary>
    private void Write(string path, byte[] bytes)
    {
        var unfinished = $"{path}.{Guid.NewGuid():N}";
        try
        {
            DurableFiles.CreateFolder(Path.GetFullPath(folder));
            _ = DurableFiles.Write(unfinished, file => file.Write(bytes));
            File.Move(unfinished, path, overwrite: true);
            DurableFiles.Flush(Path.GetFullPath(folder));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Delete(unfinished);
        }
    }

    private (double Accuracy, string Sha256)? Read(string key, FlatTensors parameters)
    {
        if (!Directory.Exists(folder))
        {
            return null;
        }

        foreach (var path in Directory.EnumerateFiles(folder, $"{key}-*{Ending}").Order(StringComparer.Ordinal))
        {
            try
            {
                if (
                    new FileInfo(path).Length <= MaxBytes
                    && Decode(path, key, File.ReadAllBytes(path), parameters) is { } found
                )
                {
                    return found;
                }

                Delete(path);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // Treat the file as missing.
            }
        }

        return null;
    }

    private static (double Accuracy, string Sha256)? Decode(
        string path,
        string key,
        byte[] bytes,
        FlatTensors parameters
    )
    {
        var sha256 = Convert.ToHexStringLower(SHA256.HashData(bytes));
        if (Path.GetFileName(path) != $"{key}-{sha256}{Ending}")
        {
            return null;
        }

        using var stream = new MemoryStream(bytes);
        var tensors = Safetensors.Read(stream, bytes.Length).ToDictionary(tensor => tensor.Name);
        var layout = parameters.Layout;
        for (var i = 0; i < layout.Tensors.Count; i++)
        {
            parameters.Write(layout.Offsets[i], tensors[layout.Tensors[i].Name].Values.Span);
        }

        return (tensors[AccuracyTensor].Values.Span[0], sha256);
    }

    public static void Delete(string path)
    {
        try
        {
            Deletion.Delete(new WorkingFile(path));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Ignore the error, because leftover files are harmless.
        }
    }
}
