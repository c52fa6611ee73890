using System.Security.Cryptography;
using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>
/// The export of a user's step: a <c>state_dict</c> for each of its direct children, with the averaged weights, and the rest of its state. It runs
/// none of the step's code. <c>divco/_client/weights.py</c> loads it.
/// </summary>
/// <param name="Files">Names of the files written.</param>
/// <param name="Frozen">The attributes of the step that have large frozen tensors, which checkpoints don't hold.</param>
/// <param name="Lacks">A sentence for each kind of weights that the files lack.</param>
/// <param name="Warning">Names the state that the checkpoint lacks. Null if no audit has found any.</param>
public sealed partial record PythonStepExport(
    IReadOnlyList<string> Files,
    IReadOnlyList<string> Frozen,
    IReadOnlyList<string> Lacks,
    string? Warning
)
{
    /// <summary>The file of the parameters and buffers that belong to no child. No child has a dot in its name.</summary>
    private const string OwnFile = "module.own";

    /// <summary>The file of the declared, the found and the extra state, and of the buffers that a state_dict leaves out.</summary>
    private const string StateFile = "module.state";

    /// <summary>The file of a module whose method is the loop. Its networks have their own files.</summary>
    private const string OwnerFile = "self";

    private const string FactsFile = "module.json";
    private const string ReadmeFile = "README.md";
    private const string AverageSuffix = ".average";

    private static readonly JsonSerializerOptions _json = new(ChildRequest.Json) { WriteIndented = true };

    /// <summary>Writes the files to an existing folder.</summary>
    /// <param name="checkpoint">The checkpoint's folder.</param>
    /// <exception cref="CheckpointException">The checkpoint is damaged, or has a name that no file can have.</exception>
    public static PythonStepExport Write(string checkpoint, CheckpointManifest manifest, string folder)
    {
        var outline = PythonStepOutline.Read(checkpoint, manifest);
        using var weights = TensorFile.Read(checkpoint, CheckpointReader.WeightsFile, manifest);
        using var optimizer = outline.HasDeclaredState
            ? TensorFile.Read(checkpoint, CheckpointReader.OptimizerFile, manifest)
            : null;
        var parts = ListWeights(outline, weights).Concat(ListState(optimizer)).ToLookup(part => part.File);
        try
        {
            foreach (var file in parts)
            {
                WriteTensors(file.Key, file, folder);
            }
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException)
        {
            throw new CheckpointException(CheckpointFault.Damaged, checkpoint, $"can't be exported: {e.Message}", e);
        }

        var names = parts.Select(file => file.Key).ToList();
        if (parts.Contains(StateFile) && Trust.User.FindRefusal([manifest.DescribeState()]) is null)
        {
            // Without this mark, weights.py loads only the tensors.
            using var state = File.OpenRead(Path.Combine(folder, $"{StateFile}.safetensors"));
            Trust.TryAddForUser(new(StateFile, $"exported {Convert.ToHexStringLower(SHA256.HashData(state))}"));
        }

        var facts = new Facts(
            Changed: names.FindAll(name => parts[name].Any(part => !outline.Frozen.ContainsKey(part.Tensor.Name))),
            Frozen: ListLeftOut(outline, weights),
            outline.Carried?.Clean(),
            outline.Attributes,
            outline.IsLightning,
            outline.Warning is null ? null : ChildFinding.CleanWarning(outline.Warning)
        );
        File.WriteAllText(Path.Combine(folder, FactsFile), JsonSerializer.Serialize(facts, _json) + "\n");

        var frozen = facts.Frozen.Keys.Select(key => key.Split('.')[0]).Distinct().ToList();
        File.WriteAllText(Path.Combine(folder, ReadmeFile), Describe(manifest.Step, names, frozen, facts));
        var warning = facts.Carried is null ? null : $"warning: the loop {facts.Carried.Warning}";
        return new(
            [.. names.Select(name => $"{name}.safetensors"), FactsFile, ReadmeFile],
            frozen,
            [.. ListLacks(facts)],
            warning
        );
    }

    private static IEnumerable<string> ListLacks(Facts facts)
    {
        if (facts.Frozen.Count > 0)
        {
            var keys = facts.Frozen.Keys.Select(key => facts.IsLightning ? key.Split('.', 2)[^1] : key);
            yield return $"the weights lack the large or quantized frozen tensors {CountText.List([.. keys.Select(ChildFinding.Clean)], most: 5)}; "
                + "load those from the files that the training has used";
        }

        if (facts.Warning is not null)
        {
            yield return $"the trial {facts.Warning}";
        }
    }

    private static IEnumerable<Part> ListWeights(PythonStepOutline outline, TensorFile weights)
    {
        foreach (var tensor in PreferAverages(weights.Entries))
        {
            var keys = ListKeys(outline, tensor.Name).ToList();
            if (keys.Count == 0)
            {
                yield return new(StateFile, $"buffer.{tensor.Name}", tensor, weights);
            }

            foreach (var path in keys.Select(key => key.Split('.', 2)))
            {
                yield return new(path is [var child, _] ? child : OwnFile, path[^1], tensor, weights);
            }
        }
    }

    /// <summary>Returns the tensors of the declared and the found state, and the JSON that says what they are.</summary>
    private static IEnumerable<Part> ListState(TensorFile? optimizer) =>
        from tensor in optimizer?.Entries ?? []
        where
            tensor.Name == "state.json"
            || tensor.Name.StartsWith("declared.", StringComparison.Ordinal)
            || tensor.Name.StartsWith("+found", StringComparison.Ordinal)
        select new Part(StateFile, tensor.Name, tensor, optimizer!);

    /// <summary>Returns each tensor of the module under its name, with the place of its average if it has one.</summary>
    private static IEnumerable<TensorEntry> PreferAverages(IReadOnlyList<TensorEntry> entries)
    {
        var byName = entries.ToDictionary(entry => entry.Name);
        var averages = entries.Select(entry => entry.Name + AverageSuffix).ToHashSet();
        return entries
            .Where(entry => !averages.Contains(entry.Name))
            .Select(entry => byName.GetValueOrDefault(entry.Name + AverageSuffix, entry) with { Name = entry.Name });
    }

    private static IReadOnlyList<string> ListKeys(PythonStepOutline outline, string tensor) =>
        outline.Keys.GetValueOrDefault(tensor, [tensor]);

    private static void WriteTensors(string name, IEnumerable<Part> parts, string folder)
    {
        if (!FileName().IsMatch(name))
        {
            throw new InvalidDataException($"'{Violation.Shorten(name)}' can't name a network's file");
        }

        var sources = parts.ToDictionary(part => part.Key);
        var entries = SafetensorsHeader.Arrange(
            sources.Values.Select(part => new SafetensorsHeader.Entry(part.Key, part.Tensor.Shape, part.Tensor.Dtype))
        );
        using var stream = File.Create(FolderBounds.Resolve(folder, $"{name}.safetensors"));
        stream.Write(Safetensors.EncodeHeader(entries));
        foreach (var piece in entries.SelectMany(entry => sources[entry.Name].Read(entry.Bytes)))
        {
            stream.Write(piece.Span);
        }
    }

    private static Dictionary<string, string> ListLeftOut(PythonStepOutline outline, TensorFile weights) =>
        outline
            .Frozen.ExceptBy(weights.Entries.Select(entry => entry.Name), tensor => tensor.Key)
            .SelectMany(tensor => ListKeys(outline, tensor.Key), (tensor, key) => (key, tensor.Value))
            .DistinctBy(checksum => checksum.key)
            .ToDictionary();

    private static string Describe(int step, List<string> names, List<string> frozen, Facts facts)
    {
        string NameOwner(string file) => facts.IsLightning ? "module" : $"module.{file}";
        var lines = names
            .Except([StateFile])
            .Select(name =>
                name switch
                {
                    OwnFile =>
                        $"module.load_state_dict(load_file(\"{name}.safetensors\"), strict=False)  # the tensors that belong to no network",
                    OwnerFile =>
                        $"{NameOwner(name)}.load_state_dict(load_file(\"{name}.safetensors\"), strict=False)  # without its networks",
                    _ when frozen.Contains(name) =>
                        $"{NameOwner(name)}.load_state_dict(load_file(\"{name}.safetensors\"), strict=False)  # without its frozen tensors",
                    _ => $"{NameOwner(name)}.load_state_dict(load_file(\"{name}.safetensors\"))",
                }
            );
        var leftOut =
            frozen.Count > 0
                ? $" The large frozen tensors of {string.Join(", ", frozen.Select(MarkdownText.Escape))} are left out; `{FactsFile}` lists them."
                : "";
        var state = names.Contains(StateFile)
            ? $" These files lack the declared and the extra state, which is in `{StateFile}.safetensors`; a network with `get_extra_state` needs `strict=False`."
            : "";
        var average = facts.IsLightning
            ? "If a callback saves an average as the `state_dict` of Lightning's checkpoints, these weights are that average."
            : "An EMA in your code is a separate network, or other state.";
        return $"""
            # Your networks after {CountText.Format(step, "training step")}

            This loads all that the trial has measured into the result of your `main`, called with the same arguments:

            ```python
            divco.load_export(folder, module)
            ```

            The following files need no divco. Each is a `state_dict` for the network's original class, without `torch.compile`:

            ```python
            from safetensors.torch import load_file

            {string.Join('\n', lines)}
            ```

            {average}{state}{leftOut}

            """;
    }

    [GeneratedRegex(@"\A[\w. -]{1,64}\z")]
    private static partial Regex FileName();

    /// <summary>A tensor of a checkpoint, with its file and its key in the export.</summary>
    private sealed record Part(string File, string Key, TensorEntry Tensor, TensorFile Source)
    {
        public IEnumerable<ReadOnlyMemory<byte>> Read(long bytes) => Source.File.ReadPieces(Tensor.Offset, bytes);
    }

    /// <summary>The content of <see cref="FactsFile"/>. <see cref="PythonStepOutline"/> explains the other members.</summary>
    /// <param name="Changed">The files with tensors that the training has changed.</param>
    /// <param name="Frozen">The checksum for each key that the export lacks.</param>
    private sealed record Facts(
        IReadOnlyList<string> Changed,
        IReadOnlyDictionary<string, string> Frozen,
        CarriedState? Carried,
        IReadOnlyDictionary<string, JsonElement> Attributes,
        bool IsLightning,
        string? Warning
    );
}
