using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;

namespace DivCo.Training.Python;

/// <summary>
/// The export of a user's step: a <c>state_dict</c> for each of its direct children, with the averaged weights. It runs none of the step's code.
/// </summary>
/// <param name="Files">Names of the files written.</param>
/// <param name="Frozen">The attributes of the step that have frozen tensors, which checkpoints don't hold.</param>
public sealed partial record PythonStepExport(IReadOnlyList<string> Files, IReadOnlyList<string> Frozen)
{
    /// <summary>The file of the parameters and buffers that belong to no child. No child has a dot in its name.</summary>
    private const string OwnFile = "step.own";

    private const string FrozenFile = "frozen.json";
    private const string RowFile = "row.json";
    private const string AverageSuffix = ".average";

    /// <summary>The part that torch.compile adds to the keys of a network.</summary>
    private const string CompiledPart = "_orig_mod.";

    private static readonly JsonSerializerOptions _json = new() { WriteIndented = true };

    /// <summary>Writes the files to an existing folder.</summary>
    /// <param name="checkpoint">The checkpoint's folder.</param>
    /// <exception cref="CheckpointException">The checkpoint is damaged, or has a name that no file can have.</exception>
    public static PythonStepExport Write(string checkpoint, CheckpointManifest manifest, string folder)
    {
        var outline = PythonStepOutline.Read(checkpoint, manifest);
        using var weights = TensorFile.Read(checkpoint, CheckpointReader.WeightsFile, manifest);
        var tensors =
            from tensor in PreferAverages(weights.Entries)
            from key in ListKeys(outline, tensor.Name)
            select (Path: key.Split('.', 2), Tensor: tensor);
        var children = tensors.ToLookup(
            one => one.Path is [var child, _] ? child : OwnFile,
            one => one.Tensor with { Name = one.Path[^1] }
        );
        try
        {
            foreach (var child in children)
            {
                WriteChild(child.Key, [.. child], weights.File, folder);
            }
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException)
        {
            throw new CheckpointException(CheckpointFault.Damaged, checkpoint, $"can't be exported: {e.Message}", e);
        }

        var frozen = WriteFrozen(outline, folder);
        var names = children.Select(child => child.Key).ToList();
        File.WriteAllText(Path.Combine(folder, "README.md"), Describe(manifest.Step, names, frozen));
        var row = outline.Row.Select(tensor => new
        {
            name = tensor.Name,
            dtype = tensor.Dtype,
            shape = tensor.Shape,
        });
        File.WriteAllText(Path.Combine(folder, RowFile), JsonSerializer.Serialize(row, _json) + "\n");
        string[] others = frozen.Count > 0 ? [FrozenFile, RowFile, "README.md"] : [RowFile, "README.md"];
        return new([.. names.Select(name => $"{name}.safetensors"), .. others], frozen);
    }

    /// <summary>Returns each tensor of the module under its name, with the place of its average if it has one.</summary>
    private static IEnumerable<TensorEntry> PreferAverages(IReadOnlyList<TensorEntry> entries)
    {
        var byName = entries.ToDictionary(entry => entry.Name);
        var averages = entries.Select(entry => entry.Name + AverageSuffix).ToHashSet();
        return entries
            .Where(entry => !averages.Contains(entry.Name))
            .Select(entry => byName.GetValueOrDefault(entry.Name + AverageSuffix, entry) with { Name = entry.Name });
    }

    private static IEnumerable<string> ListKeys(PythonStepOutline outline, string tensor) =>
        outline
            .Keys.GetValueOrDefault(tensor, [tensor])
            .Select(key => key.Replace(CompiledPart, "", StringComparison.Ordinal));

    private static void WriteChild(string name, List<TensorEntry> tensors, SharedFile weights, string folder)
    {
        if (!FileName().IsMatch(name))
        {
            throw new InvalidDataException($"'{Violation.Shorten(name)}' can't name a network's file");
        }

        var sources = tensors.ToDictionary(tensor => tensor.Name);
        var entries = SafetensorsHeader.Arrange(
            sources.Values.Select(tensor => new SafetensorsHeader.Entry(tensor.Name, tensor.Shape, tensor.Dtype))
        );
        using var stream = File.Create(FolderBounds.Resolve(folder, $"{name}.safetensors"));
        stream.Write(Safetensors.EncodeHeader(entries));
        foreach (var piece in entries.SelectMany(entry => weights.ReadPieces(sources[entry.Name].Offset, entry.Bytes)))
        {
            stream.Write(piece.Span);
        }
    }

    /// <summary>Writes the checksum for each key that the export lacks, and returns the attributes that have these keys.</summary>
    private static List<string> WriteFrozen(PythonStepOutline outline, string folder)
    {
        var checksums = outline
            .Frozen.SelectMany(tensor => ListKeys(outline, tensor.Key), (tensor, key) => (key, tensor.Value))
            .DistinctBy(checksum => checksum.key)
            .ToDictionary();
        if (checksums.Count > 0)
        {
            File.WriteAllText(Path.Combine(folder, FrozenFile), JsonSerializer.Serialize(checksums, _json) + "\n");
        }

        return [.. checksums.Keys.Select(key => key.Split('.')[0]).Distinct()];
    }

    private static string Describe(int step, List<string> names, List<string> frozen)
    {
        var lines = names.Select(name =>
            name switch
            {
                OwnFile =>
                    $"step.load_state_dict(load_file(\"{name}.safetensors\"), strict=False)  # the tensors that belong to no network",
                _ when frozen.Contains(name) =>
                    $"step.{name}.load_state_dict(load_file(\"{name}.safetensors\"), strict=False)  # without its frozen tensors",
                _ => $"step.{name}.load_state_dict(load_file(\"{name}.safetensors\"))",
            }
        );
        var leftOut =
            frozen.Count > 0
                ? $" The frozen tensors of {string.Join(", ", frozen)} are left out; `{FrozenFile}` lists them."
                : "";
        return $"""
            # Your networks after {CountText.Format(step, "training step")}

            Each of these files is a `state_dict` for the network's original class, without `torch.compile`:

            ```python
            from safetensors.torch import load_file

            {string.Join('\n', lines)}
            ```

            Networks with a running average have the averaged weights.{leftOut}
            No file has what `get_extra_state` returns, so a network with that method needs `strict=False`.
            `{RowFile}` has the tensors of a training row. With it, `divco.onnx.export(folder, step)` converts the networks to ONNX.

            """;
    }

    [GeneratedRegex(@"\A[\w. -]{1,64}\z")]
    private static partial Regex FileName();
}
