using System.Text.Json;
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
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        WriteIndented = true,
    };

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

        var facts = new ExportedModel(
            config.Task,
            snapshot.Step,
            config.Model.Norm.ToString().ToLowerInvariant(),
            [config.Model.ImageSize.Height, config.Model.ImageSize.Width],
            config.Model.Channels,
            config.Task == TaskKinds.ClassConditional ? null : config.Model.InputChannels,
            config.Model.LatentDim,
            ClassesOf(config, snapshot),
            classNames
        );
        File.WriteAllText(Path.Combine(folder, Added("model.json")), JsonSerializer.Serialize(facts, _json) + "\n");
        File.WriteAllText(
            Path.Combine(folder, Added("config.json")),
            JsonSerializer.Serialize(new { ModelType = "divco", Architectures = (string[])[config.Task] }, _json) + "\n"
        );
        File.WriteAllText(Path.Combine(folder, Added("generator.py")), module);
        File.WriteAllText(Path.Combine(folder, Added("README.md")), ModelCard.Create(facts));
        return written;

        string Added(string name)
        {
            written.Add(name);
            return name;
        }
    }

    /// <summary>Writes the labels of a model's images, if they are label maps.</summary>
    /// <returns>Names of the files written.</returns>
    public static IReadOnlyList<string> WriteValues(CheckpointManifest manifest, string folder)
    {
        const string Name = "values.json";
        var format = manifest.Format is { Labels: not null } ? manifest.Format : null;
        var inputFormat = manifest.InputFormat is { Labels: not null } ? manifest.InputFormat : null;
        if ((format ?? inputFormat) is null)
        {
            return [];
        }

        var values = new { format, inputFormat };
        File.WriteAllText(Path.Combine(folder, Name), JsonSerializer.Serialize(values, _json) + "\n");
        return [Name];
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

/// <summary>The content of an export's <c>model.json</c>: the facts that a program needs to use the model.</summary>
/// <param name="Step">Number of steps for which the model was trained.</param>
/// <param name="ImageSize">Height and width of the images in the training.</param>
/// <param name="InputChannels">Channels of the input image. Null if conditions are classes.</param>
/// <param name="Classes">Number of classes. Null if conditions are images.</param>
internal sealed record ExportedModel(
    string Task,
    int Step,
    string Norm,
    IReadOnlyList<int> ImageSize,
    int Channels,
    int? InputChannels,
    int LatentDim,
    int? Classes,
    IReadOnlyList<string>? ClassNames
);

/// <summary>Writes the README.md of an export: metadata for model hubs, and example code that runs as is.</summary>
internal static class ModelCard
{
    public static string Create(ExportedModel model) =>
        $"""
            ---
            library_name: pytorch
            pipeline_tag: {(model.Classes is null ? "image-to-image" : "other")}
            tags: [gan, image-generation, divco{(model.Classes is null ? "" : ", class-conditional")}]
            ---

            # {Title(model)}

            Trained for {CountText.Format(
                model.Step,
                "step"
            )} with DivCo.Cluster (task `{model.Task}`). Generates images {model.ImageSize[0]} high and {model.ImageSize[1]} wide, with {CountText.Format(
                model.Channels,
                "channel"
            )} and values in [-1, 1].
            {Latents(model)}{Classes(model)}

            ## PyTorch

            `generator.py` needs only PyTorch and safetensors (`pip install 'safetensors[torch]'`):

            ```python
            import torch, generator

            model = generator.load(".")
            {PyTorch(model)}
            ```

            ## ONNX

            `python -m divco.onnx .` writes `{Onnx(model)}`, with DivCo.Cluster's Python package. That file runs without PyTorch:

            ```python
            import numpy, onnxruntime

            session = onnxruntime.InferenceSession("{Onnx(model)}")
            {OnnxRuntime(model)}
            ```

            Each `*.safetensors` file holds the `state_dict` of one network, in float32. `model.json` has all sizes.

            """;

    private static string Latents(ExportedModel model) =>
        model.LatentDim > 0
            ? "Draw latents from N(0, 1): different latents give different images for the same condition."
            : "The model has no latents, so it always generates the same image for a condition.";

    private static string Title(ExportedModel model) =>
        model.Task switch
        {
            "paired" => "Image-to-image generator",
            "unpaired" => "Unpaired image translation",
            _ => "Class-conditional image generator",
        };

    private static string Onnx(ExportedModel model) => model.Task == "unpaired" ? "a_to_b.onnx" : "generator.onnx";

    private static string Classes(ExportedModel model) =>
        model.ClassNames is { Count: > 0 } names
            ? $"\n\nClasses, numbered from 0: {string.Join(", ", names.Select(MarkdownText.Escape))}."
            : "";

    private static string PyTorch(ExportedModel model) =>
        model.Classes is not null
            ? $"""
                labels = torch.arange(4) % {model.Classes}    # one for each image
                with torch.no_grad():
                    images = model(torch.randn(4, {model.LatentDim}), labels)
                """
            : $"""
                inputs = torch.zeros(4, {model.InputChannels}, {model.ImageSize[0]}, {model.ImageSize[1]})    # your images, in [-1, 1]
                with torch.no_grad():
                    images = model(inputs, {(model.LatentDim > 0 ? "torch.randn" : "torch.empty")}(4, {model.LatentDim}){(
                    model.Task == "unpaired" ? ", to=\"b\"" : ""
                )})
                """;

    private static string OnnxRuntime(ExportedModel model)
    {
        var latents =
            model.LatentDim > 0 ? $"\"latents\": numpy.random.randn(4, {model.LatentDim}).astype(\"float32\"), " : "";
        return model.Classes is not null
            ? $$"""images = session.run(None, {{{latents}}"labels": numpy.arange(4) % {{model.Classes}}})[0]"""
            : $$"""images = session.run(None, {{{latents}}"image": numpy.zeros((4, {{model.InputChannels}}, {{model.ImageSize[0]}}, {{model.ImageSize[1]}}), "float32")})[0]""";
    }
}
