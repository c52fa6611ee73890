using System.Text.RegularExpressions;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Exports a checkpoint for use outside of DivCo.Cluster. The generator becomes a Python module with a model card. Each network that the module
/// loads becomes a safetensors file with the names of a PyTorch <c>state_dict</c>; nothing could load the others. The folder can be uploaded to a model hub as it is. The tensors are the
/// same as in the checkpoint, because checkpoints and PyTorch use the same layout.
/// </summary>
public static partial class PyTorchExport
{
    /// <summary>Writes the files to an existing folder.</summary>
    /// <param name="classNames">Names of the classes, in order. Null if they are unknown or the task has none.</param>
    /// <exception cref="CheckpointException">The checkpoint has no generator, or belongs to another task.</exception>
    /// <returns>Names of the files written.</returns>
    public static IReadOnlyList<string> Write(
        TrainingConfig config,
        TrainingSnapshot snapshot,
        string folder,
        IReadOnlyList<string>? classNames = null
    )
    {
        CheckNames(config, snapshot.Weights);
        var written = new List<string>();
        var module = PythonOf(config);
        var networks = StateDicts(snapshot.AveragedWeights)
            .Where(network => module.Contains($"/{network.Key}.safetensors", StringComparison.Ordinal));
        foreach (var (name, tensors) in networks.OrderBy(network => network.Key, StringComparer.Ordinal))
        {
            using var file = File.Create(FolderBounds.Resolve(folder, Added($"{name}.safetensors")));
            Safetensors.Write(file, tensors);
        }

        var facts = ExportedModel.Create(config, snapshot.Step, ClassesOf(config, snapshot), classNames);
        ModelExport.WriteJson(folder, Added(ExportedModel.File), facts);
        ModelExport.WriteJson(
            folder,
            Added("config.json"),
            new { ModelType = "divco", Architectures = (string[])[config.Task] }
        );
        File.WriteAllText(Path.Combine(folder, Added("generator.py")), module);
        File.WriteAllText(Path.Combine(folder, Added(ModelCard.File)), ModelCard.Create(facts));
        return written;

        string Added(string name)
        {
            written.Add(name);
            return name;
        }
    }

    /// <summary>Checks that each tensor's name starts with that of a network, which becomes the name of a file.</summary>
    private static void CheckNames(TrainingConfig config, IReadOnlyList<TensorRecord> weights)
    {
        if (weights.FirstOrDefault(tensor => !TensorName().IsMatch(tensor.Name)) is { } stranger)
        {
            throw new CheckpointException(
                CheckpointFault.Foreign,
                CheckpointFolder.WeightsFile,
                $"has the tensor '{Violation.Shorten(stranger.Name)}', which belongs to no network of task {config.Task}; expected a name such as generator.layer1.weight"
            );
        }
    }

    [GeneratedRegex(@"\A[a-z0-9_]{1,64}\.(?!__metadata__\z).{1,500}\z")]
    private static partial Regex TensorName();

    /// <summary>
    /// Returns the number of classes. The generator's first layer has one input for each element of the latent and one for each class, so its shape
    /// shows the number. Null if the task has no classes.
    /// </summary>
    private static int? ClassesOf(TrainingConfig config, TrainingSnapshot snapshot) =>
        config.Task == TaskKinds.ClassConditional ? BesideTheLatent(config, snapshot, "generator.layer1.weight") : null;

    private static int BesideTheLatent(TrainingConfig config, TrainingSnapshot snapshot, string first) =>
        snapshot.Weights.FirstOrDefault(tensor => tensor.Name == first)?.Shape is { Count: 4 } shape
        && shape[0] > config.Model.LatentDim
            ? (int)shape[0] - config.Model.LatentDim
            : throw new CheckpointException(
                CheckpointFault.Foreign,
                CheckpointFolder.WeightsFile,
                $"has no tensor {first} with more than {config.Model.LatentDim} inputs, so it doesn't belong to task {config.Task}"
            );

    /// <summary>
    /// Groups tensors by network, which is the first part of their names. In the exported PyTorch module, a layer consists of a convolution and
    /// usually a norm, such as <c>layer1.conv</c> and <c>layer1.norm</c>. So <c>layer1.weight</c> becomes <c>layer1.conv.weight</c>.
    /// </summary>
    internal static Dictionary<string, List<TensorRecord>> StateDicts(IReadOnlyList<TensorRecord> weights) =>
        weights
            .GroupBy(tensor => tensor.Name.Split('.')[0])
            .ToDictionary(
                network => network.Key,
                network =>
                    network
                        .Select(tensor => tensor with { Name = NameOf(tensor.Name[(network.Key.Length + 1)..]) })
                        .ToList()
            );

    private static string NameOf(string name) =>
        name.Split('.') is [var layer, var parameter] && layer.StartsWith("layer", StringComparison.Ordinal)
            ? $"{layer}.conv.{parameter}"
            : name;

    private static string PythonOf(TrainingConfig config)
    {
        var name = BuiltInGan.Of(config).Script;
        using var resource = typeof(PyTorchExport).Assembly.GetManifestResourceStream($"{name}.py")
            ?? throw new InvalidOperationException($"{name} has no Python module");
        using var reader = new StreamReader(resource);
        return reader.ReadToEnd();
    }
}
