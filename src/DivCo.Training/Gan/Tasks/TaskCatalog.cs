using DivCo.Training.Data;
using DivCo.Training.Gan.Alternating;
using DivCo.Training.Gan.Paired;
using DivCo.Training.Gan.Unpaired;
using DivCo.Training.Settings;
using DivCo.Training.Torch;

namespace DivCo.Training.Gan;

internal static class TaskCatalog
{
    /// <summary>Creates a task with its networks in their initial state. The caller must dispose it.</summary>
    /// <exception cref="TrainingConfigException">The config names an unknown task, or doesn't fit the data set.</exception>
    public static GanTask Create(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        var task = CreateBlank(config, dataset, device);
        InitialWeights.Draw(task.State, config.Seed);
        return task;
    }

    /// <summary>Creates a task whose tensors are all zero, for a caller that overwrites them.</summary>
    /// <inheritdoc cref="Create" path="/exception"/>
    public static GanTask CreateBlank(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        CheckImages(config.Model, dataset);
        return config.Task switch
        {
            Tasks.ClassConditional => new AlternatingTask(config, dataset.As<LabelledImages>(config.Task), device),
            Tasks.Paired when config.IsAlternating => new AlternatingTask(
                config,
                dataset.As<ImagePairs>(config.Task),
                device
            ),
            Tasks.Paired => new PairedTask(config, dataset.As<ImagePairs>(config.Task), device),
            Tasks.Unpaired => new UnpairedTask(config, dataset.As<ImageDomains>(config.Task), device),
            _ => throw new TrainingConfigException(
                $"trial.task: unknown task \"{config.Task}\"; use {Tasks.ClassConditional}, {Tasks.Paired} or {Tasks.Unpaired}."
            ),
        };
    }

    private static void CheckImages(ModelConfig model, Dataset dataset)
    {
        var inputChannels = (dataset as ImagePairs)?.InputChannels ?? model.InputChannels;
        if (
            (dataset.ImageSize, dataset.Channels, inputChannels)
            != (model.ImageSize, model.Channels, model.InputChannels)
        )
        {
            throw new TrainingConfigException(
                $"trial.model: image_size {model.ImageSize.Setting}, channels {model.Channels} and input_channels {model.InputChannels} don't match data set {dataset.Name}, "
                    + $"which was opened with {dataset.ImageSize.Setting}, {dataset.Channels} and {inputChannels}; use the same values for both."
            );
        }
    }
}
