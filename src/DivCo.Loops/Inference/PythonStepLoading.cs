using System.Text.Json;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>Prepares all that <c>divco/_client/loading.py</c> needs to build a checkpoint's step in the user's own process.</summary>
public static class PythonStepLoading
{
    /// <summary>Copies the verified tensors to an existing folder. Returns their places, and the messages that create the step.</summary>
    /// <param name="config">The trial, with the path of its trusted bundle.</param>
    /// <param name="checkpoint">The checkpoint's folder.</param>
    /// <exception cref="CheckpointException">The checkpoint is damaged.</exception>
    /// <exception cref="ChildException">The sweep's list of inputs is damaged.</exception>
    public static JsonElement Write(
        TrainingConfig config,
        string checkpoint,
        CheckpointManifest manifest,
        string folder
    )
    {
        var outline = PythonStepOutline.Read(checkpoint, manifest);
        if (outline.HasDeclaredState)
        {
            PythonCheckpoint.RequireTrust(manifest, config);
        }

        using var bundle = File.OpenHandle(config.Step!.File);
        var loading = new
        {
            Expect = SweepReads.Read(config.Step.Sweep).CreateRequest(config.Step.Trust, config.Step.Sweep?.Root),
            Files = Ledgers.CreateRequest(config, checkpoint),
            Open = PythonStep.CreateRequest(config, bundle, ChildDevice.Cpu, workers: null) with
            {
                ReadsData = false,
            },
            Bundle = config.Step.File,
            Weights = Copy(CheckpointReader.WeightsFile),
            Optimizer = outline.HasDeclaredState ? Copy(CheckpointReader.OptimizerFile) : null,
            Outline = outline,
        };
        return JsonSerializer.SerializeToElement(loading, ChildRequest.Json);

        CopiedFile Copy(string name)
        {
            using var tensors = TensorFile.Read(checkpoint, name, manifest);
            using var copy = File.Create(Path.Combine(folder, name));
            tensors.Write(copy);
            return new(copy.Name, tensors.Entries);
        }
    }

    private sealed record CopiedFile(string Path, IReadOnlyList<TensorEntry> Entries);
}
