using DivCo.Engine.Checkpoints;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;

namespace DivCo.Workers;

/// <summary>A checkpoint whose generator a command runs, with the device and the threads for that.</summary>
/// <param name="Folder">The checkpoint's folder, whose files were verified.</param>
public sealed record TrainedGenerator(
    string Folder,
    CheckpointManifest Manifest,
    TrainingConfig Config,
    LibtorchDevice Device,
    BatchRunner Runner
)
{
    /// <summary>Returns the images that the trial was trained on, or those held back for testing.</summary>
    public required Func<Split, Dataset> OpenDataset { get; init; }

    public required Action<string> WriteNotice { get; init; }

    private long MemoryBytes => Device.IsCpu ? HostMemory.Bytes : GpuDriver.Start([]).Gpus[0].MemoryBytes;

    private long WeightBytes => Manifest.Files[CheckpointFolder.WeightsFile].Bytes;

    /// <summary>Returns a runner with as many threads as fit into half of the device's memory.</summary>
    /// <param name="pixels">Number of pixels that a thread generates at once.</param>
    /// <inheritdoc cref="BatchRunner.CheckMemory"/>
    internal BatchRunner FitIntoMemory(long pixels, string work, string advice = "use a device with more memory")
    {
        var memory = MemoryBytes;
        var weights = WeightBytes;
        var batch = pixels * ImageGenerator.EstimateBytesPerPixel(Config);
        BatchRunner.CheckMemory(weights + batch, memory, work, advice);
        return Runner with { Threads = (int)Math.Clamp((memory - weights) / 2 / batch, 1, Runner.Threads) };
    }

    /// <exception cref="CheckpointException">The weights have changed since they were verified, or don't fit the networks.</exception>
    internal TrainedModel CreateModel(Dataset dataset) =>
        new(Config, dataset, CheckpointFolder.LoadWeights(Folder, Manifest), Folder, Device.Compute);
}
