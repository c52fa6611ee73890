using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Gan.Paired;
using DivCo.Tasks.Gan.Unpaired;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

internal static class TaskCatalog
{
    /// <summary>Creates a task with its networks in their initial state. The caller must dispose it.</summary>
    /// <exception cref="TrainingConfigException">The config is no <see cref="BuiltInGan"/>, or doesn't fit the data set.</exception>
    public static GanTask Create(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        var task = CreateBlank(config, dataset, device);
        task.DrawWeights(config.Seed);
        return task;
    }

    /// <summary>Creates a task whose tensors are all zero, for a caller that overwrites them.</summary>
    /// <inheritdoc cref="Create" path="/exception"/>
    public static GanTask CreateBlank(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        CheckImages(config.Model, dataset);
        return BuiltInGan.Of(config).Scheme switch
        {
            GanScheme.Alternating => new AlternatingTask(config, Cast<ConditionedImages>(), device),
            GanScheme.BicycleGan or GanScheme.Pix2Pix => new PairedTask(config, Cast<ImagePairs>(), device),
            GanScheme.Drit => new UnpairedTask(config, Cast<ImageDomains>(), device),
        };

        T Cast<T>()
            where T : Dataset =>
            dataset.Kind == DatasetKinds.NeededBy(config.Task)
                ? dataset.As<T>(config.Task)
                : throw DatasetKinds.Mismatch(dataset, config.Task);
    }

    /// <summary>Returns the least height and width of an input that suits the generator, and the number that must divide both.</summary>
    /// <param name="config">A trial whose conditions are images.</param>
    public static (int Least, int Multiple) FindInputSides(TrainingConfig config) =>
        BuiltInGan.Of(config).Scheme switch
        {
            GanScheme.Alternating when config.Model.Generator is not null => ModuleGenerator.FindInputSides(
                config.Model
            ),
            GanScheme.Alternating => new ModulatedUNet(config.Model).InputSides,
            GanScheme.BicycleGan or GanScheme.Pix2Pix => new UNet(config.Model).InputSides,
            GanScheme.Drit => UnpairedTask.InputSides,
        };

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
