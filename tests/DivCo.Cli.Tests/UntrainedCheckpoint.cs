using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Torch;

namespace DivCo.Cli.Tests;

/// <summary>A checkpoint with random weights, which takes no server and no training to make.</summary>
internal sealed record UntrainedCheckpoint(string Task = "class_conditional")
{
    public ModelSpec Model { get; init; } = new() { Width = 2 };

    /// <summary>Settings of the images of a model that translates them.</summary>
    public DatasetSpec Dataset { get; init; } = new();

    public string[] Classes { get; init; } = ["disc", "square", "diamond", "ring"];

    public int Step { get; init; } = 2;

    public Dictionary<string, double> Metrics { get; init; } = [];

    /// <summary>Changes the text of trial.json.</summary>
    public Func<string, string> EditSettings { get; init; } = text => text;

    /// <summary>Writes the checkpoint into a folder, and returns its path.</summary>
    public string Write(string folder)
    {
        var hasClasses = Task == "class_conditional";
        var dataset = hasClasses
            ? new DatasetSpec { Name = "modes" }
            : new DatasetSpec(Dataset) { Name = "image-folder", Path = "gone" };
        var spec = new SweepSpec
        {
            Name = "x",
            Trial = new TrialSpec
            {
                Task = Task,
                Model = Model,
                Dataset = dataset,
            },
        };
        var trial = SweepDefaults.Resolve(ResolvedSpec.Of(spec).Complete, []);
        var facts = new CheckpointFacts(
            "x/0",
            TrialHash.Of(trial),
            Epoch: 1,
            "cpu",
            Metrics,
            EditSettings(TrialFile.Write(trial))
        )
        {
            ClassNames = hasClasses ? Classes : null,
        };
        var weights = DrawWeights(TrainingConfig.Parse(trial));
        var written = new CheckpointFolder(folder).Write(new TrainingSnapshot(Step, weights, []), facts);
        return Metrics.Count == 0 ? written.Path : CheckpointFolder.AddSampleMetrics(written, Metrics).Path;
    }

    /// <summary>Draws larger weights than a training starts with, so that the inputs and the latents visibly change the images.</summary>
    private List<TensorRecord> DrawWeights(TrainingConfig config)
    {
        var dataset =
            Task == "class_conditional"
                ? LabelledImages.WithoutImages(Classes, config.Model.Channels, config.Model.ImageSize)
                : InputImages.CreatePlaceholder(config);
        using var task = TaskCatalog.Create(config with { BatchSize = 1, DataShards = 1 }, dataset, ComputeDevice.Cpu);
        var random = new Random(Step);
        return
        [
            .. from tensors in task.State
            from tensor in tensors.Layout.Tensors
            let least = tensor.Shape.Length == 1 ? 0.1f : -0.4f
            select new TensorRecord(
                tensor.Name,
                tensor.Shape,
                Enumerable.Range(0, tensor.Length).Select(_ => least + (0.8f * random.NextSingle())).ToArray()
            ),
        ];
    }
}
