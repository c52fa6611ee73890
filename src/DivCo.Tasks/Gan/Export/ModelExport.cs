using System.Text.Json;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Gan;

/// <summary>The export of a built-in task's checkpoint: for PyTorch if its generator is built in, and for TorchSharp if it's the user's own.</summary>
public static class ModelExport
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        WriteIndented = true,
    };

    /// <summary>Writes the files to an existing folder. It runs none of the user's code.</summary>
    /// <param name="config">The trial's settings, after <see cref="CheckpointManifest.KeepPreparation"/>.</param>
    /// <exception cref="CheckpointException">The checkpoint is damaged, or belongs to another task.</exception>
    /// <returns>Names of the files written.</returns>
    public static IReadOnlyList<string> Write(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    )
    {
        var snapshot = CheckpointFolder.LoadWeights(checkpoint, manifest);

        // In another version's manifest, names and formats may mean something else.
        var classNames = manifest.IsOfOtherVersion ? null : manifest.ClassNames;
        List<string> written = config.Model.Generator is null
            ? [.. PyTorchExport.Write(config, snapshot, folder, classNames)]
            : [.. WriteDescription(ExportedModel.Create(config, snapshot.Step, classNames?.Count, classNames), folder)];
        foreach (var role in NetworkRole.Networks.Where(role => role.FindClass(config.Model) is not null))
        {
            var entries = (manifest.StateDict ?? []).Where(entry =>
                entry.Name.StartsWith($"{role.Name}.", StringComparison.Ordinal)
            );
            written.Add(role.Name + TorchSharpWeights.Ending);
            TorchSharpWeights.Write(Path.Combine(folder, written[^1]), [.. entries], snapshot.AveragedWeights);
        }

        return [.. written, .. WriteValues(manifest, folder)];
    }

    /// <summary>Writes the labels of a model's images, if they are label maps.</summary>
    /// <returns>Names of the files written.</returns>
    public static IReadOnlyList<string> WriteValues(CheckpointManifest manifest, string folder)
    {
        const string Name = "values.json";
        var format = manifest.Format is { Labels: not null } ? manifest.Format : null;
        var inputFormat = manifest.InputFormat is { Labels: not null } ? manifest.InputFormat : null;
        if (manifest.IsOfOtherVersion || (format ?? inputFormat) is null)
        {
            return [];
        }

        WriteJson(folder, Name, new { format, inputFormat });
        return [Name];
    }

    internal static void WriteJson<T>(string folder, string name, T content) =>
        File.WriteAllText(Path.Combine(folder, name), JsonSerializer.Serialize(content, _json) + "\n");

    private static string[] WriteDescription(ExportedModel model, string folder)
    {
        WriteJson(folder, ExportedModel.File, model);
        File.WriteAllText(Path.Combine(folder, ModelCard.File), ModelCard.Create(model));
        return [ExportedModel.File, ModelCard.File];
    }
}
