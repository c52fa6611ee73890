using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.PythonSteps;

namespace DivCo.Training.Evaluation;

/// <summary>The test of a metric or a network for features before any training: a child calls it once, with tensors of a trial's shapes.</summary>
public static class ModuleTest
{
    /// <summary>Returns why a trial can't use a module. Null if it can.</summary>
    /// <param name="path">The module's field below <c>trial</c>, such as <c>evaluation.features</c>.</param>
    /// <exception cref="DatasetException">The trial's data set can't be opened on this machine.</exception>
    public static string? FindError(
        string path,
        ModuleFile module,
        TrainingConfig config,
        string? dataRoot,
        CancellationToken cancel
    )
    {
        var host = new ChildHost(HardwareClass: "") { Kill = cancel };
        try
        {
            if (path.Split('.') is ["metrics", var name])
            {
                using var metrics = new OwnMetrics(new Dictionary<string, ModuleFile> { [name] = module }, host);
                metrics.Measure(CreateInputs(config, dataRoot), cancel);
                return null;
            }

            var use = path == "evaluation.perceptual" ? FeatureUse.Perceptual : FeatureUse.Distribution;
            var form = new ImageForm(config.Model.Channels, config.Model.ImageSize, ArePhotos: false);
            FeatureNet.Open(use, module, form, device: null, host).Dispose();
            return null;
        }
        catch (Exception e) when (e is EvaluationException or ChildException)
        {
            return e.Message.Replace($"trial.{path}: ", "", StringComparison.Ordinal);
        }
    }

    /// <summary>Returns one row of zeros for each input that the trial has.</summary>
    private static List<MetricInput> CreateInputs(TrainingConfig config, string? dataRoot)
    {
        var model = config.Model;
        var image = model.ImageSize.Shape(model.Channels);
        var isUnpaired = config.Task == Rules.Tasks.Unpaired;
        var condition = isUnpaired ? image : DatasetCatalog.GetConditionShape(config, dataRoot);
        List<MetricInput> inputs = [Create("generated", image), Create("condition", condition)];

        // A Python step draws its own latents.
        inputs.AddRange(config.Step is null ? [Create(BuiltInSampler.Latents, [model.LatentDim])] : []);
        return isUnpaired ? inputs : [.. inputs, Create("real", image)];

        static MetricInput Create(string name, long[] shape) =>
            new(name, [1, .. shape], new float[shape.Aggregate(1L, (product, side) => product * side)]);
    }
}
