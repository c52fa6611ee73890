using System.Security.Cryptography;
using DivCo.Training.Checkpoints;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>A frozen network that turns images into feature vectors, so that distributions of images can be compared.</summary>
internal interface IFeatureNet : IDisposable
{
    /// <summary>Name to show with every result, because metrics can't be interpreted without it.</summary>
    string Name { get; }

    /// <summary>Number of features, F.</summary>
    int Length { get; }

    /// <summary>Computes the features of images.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>[images, F], float32.</returns>
    Tensor Features(Tensor images);
}

/// <summary>Loads network weights from a user's safetensors file. The names and shapes of its tensors must match the network.</summary>
internal static class ImportedWeights
{
    private const int NamedAtMost = 5;

    /// <param name="net">Name of the network, for messages.</param>
    /// <param name="layout">Expected names and shapes.</param>
    /// <param name="isUnused">Returns true for tensors that the file may contain although they aren't used.</param>
    /// <returns>The weights, which the caller must dispose, and the first 12 digits of the file's SHA-256.</returns>
    /// <exception cref="EvaluationException">
    /// The file can't be read, or tensors are missing, unexpected or of the wrong shape. The message names these tensors.
    /// </exception>
    public static (FlatTensors Weights, string Sha256) Load(
        string path,
        string net,
        TensorLayout layout,
        Func<string, bool> isUnused,
        ComputeDevice device
    )
    {
        var needed = layout.Tensors.ToDictionary(tensor => tensor.Name);
        IReadOnlyDictionary<string, TensorRecord> found;
        string sha256;
        try
        {
            found = ExternalSafetensors.Read(path, needed.ContainsKey);
            using var file = File.OpenRead(path);
            sha256 = Convert.ToHexStringLower(SHA256.HashData(file))[..12];
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            throw new EvaluationException($"the weights of {net} cannot be read: {e.Message}", e);
        }

        Check(path, net, needed, found, isUnused);
        var weights = new FlatTensors(layout, device);
        for (var i = 0; i < layout.Tensors.Count; i++)
        {
            weights.Write(layout.Offsets[i], found[layout.Tensors[i].Name].Values.Span);
        }

        return (weights, sha256);
    }

    private static void Check(
        string path,
        string net,
        Dictionary<string, TensorSpec> needed,
        IReadOnlyDictionary<string, TensorRecord> found,
        Func<string, bool> isUnused
    )
    {
        var missing = needed.Keys.Where(name => !found.ContainsKey(name));
        var unexpected = found.Keys.Where(name => !needed.ContainsKey(name) && !isUnused(name));
        var wrongShapes = needed
            .Values.Where(tensor =>
                found.TryGetValue(tensor.Name, out var record) && !record.Shape.SequenceEqual(tensor.Shape)
            )
            .Select(tensor =>
                $"{tensor.Name} is [{string.Join(", ", found[tensor.Name].Shape)}] instead of [{string.Join(", ", tensor.Shape)}]"
            );
        var faults = ((string What, IEnumerable<string> Names)[])
            [("missing", missing), ("unexpected", unexpected), ("with a wrong shape", wrongShapes)];
        var problems = faults
            .Select(fault => (fault.What, Names: fault.Names.Order(StringComparer.Ordinal).ToArray()))
            .Where(fault => fault.Names.Length > 0)
            .Select(fault =>
                $"{fault.Names.Length} {fault.What}: {string.Join(", ", fault.Names.Take(NamedAtMost))}{(fault.Names.Length > NamedAtMost ? ", ..." : "")}"
            )
            .ToArray();
        if (problems.Length > 0)
        {
            throw new EvaluationException(
                $"{path} does not hold the weights of {net}. Tensors: {string.Join("; ", problems)}"
            );
        }
    }
}

/// <summary>A frozen network whose activations show how different two images look.</summary>
internal interface IPerceptualNet : IDisposable
{
    /// <summary>Name to show with every result.</summary>
    string Name { get; }

    /// <summary>Channel weights of each layer. Null if all are 1.</summary>
    IReadOnlyList<Tensor>? Weights { get; }

    /// <summary>Computes the activations for images.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    /// <returns>The activations of each layer, [images, channels, height, width].</returns>
    IReadOnlyList<Tensor> Layers(Tensor images);
}
