using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>The test of a metric or a network for features before any training: a child calls it once, with tensors of a trial's shapes.</summary>
public static class ModuleTest
{
    /// <summary>A worker that has waited so long for a module goes on. Its trial's own limits then apply to the module.</summary>
    private static readonly TimeSpan _lackDeadline = TimeSpan.FromMinutes(2);

    /// <summary>Returns a trial's own metrics and networks for features, by their fields below <c>trial</c>.</summary>
    /// <param name="evaluation">Null if the trial isn't evaluated.</param>
    public static IEnumerable<(string Path, ModuleFile Module)> ListModules(
        TrainingConfig config,
        EvaluationSettings? evaluation
    )
    {
        foreach (var (name, module) in config.Metrics)
        {
            yield return ($"metrics.{name}", module);
        }

        if (evaluation?.FeatureNetwork is { } features)
        {
            yield return ("evaluation.features", features);
        }

        if (evaluation?.PerceptualNetwork is { } perceptual)
        {
            yield return ("evaluation.perceptual", perceptual);
        }
    }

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
        try
        {
            Call(
                path,
                module,
                config,
                () => DatasetCatalog.GetConditionShape(config, dataRoot),
                new(HardwareClass: ""),
                cancel
            );
            return null;
        }
        catch (Exception e) when (e is EvaluationException or ChildException)
        {
            return e.Message.Replace($"trial.{path}: ", "", StringComparison.Ordinal);
        }
    }

    /// <summary>Returns the Python, the package or the file that this machine lacks for a module. Null if the test finds no lack.</summary>
    /// <param name="path">The module's field below <c>trial</c>.</param>
    /// <remarks>Other errors don't count, because the real call reports them.</remarks>
    public static string? FindLack(
        string path,
        ModuleFile module,
        TrainingConfig config,
        Dataset dataset,
        ChildHost host,
        CancellationToken cancel
    )
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(_lackDeadline);
        try
        {
            Call(path, module, config, () => dataset.ConditionShape, host, deadline.Token);
            return null;
        }
        catch (EvaluationException e) when (e.InnerException is ChildException { IsMissing: true })
        {
            return e.Message;
        }
        catch (Exception e)
            when (e is EvaluationException or ChildException or StoredFileException or OperationCanceledException)
        {
            cancel.ThrowIfCancellationRequested();
            return null;
        }
    }

    private static void Call(
        string path,
        ModuleFile module,
        TrainingConfig config,
        Func<long[]> getConditionShape,
        ChildHost host,
        CancellationToken cancel
    )
    {
        using var kill = CancellationTokenSource.CreateLinkedTokenSource(host.Kill, cancel);
        host = host with { Kill = kill.Token };
        if (path.Split('.', 2) is ["metrics", var name])
        {
            using var metrics = new OwnMetrics(new Dictionary<string, ModuleFile> { [name] = module }, host);
            metrics.Measure(CreateInputs(config, getConditionShape), cancel);
            return;
        }

        var use = path == "evaluation.perceptual" ? FeatureUse.Perceptual : FeatureUse.Distribution;
        var form = new FeatureInput(config.Model.Channels, config.Model.ImageSize, ArePhotos: false);
        new ChildFeatures(use, module, form, host).Dispose();
    }

    /// <summary>Returns one row of zeros for each input that the trial has.</summary>
    private static List<MetricInput> CreateInputs(TrainingConfig config, Func<long[]> getConditionShape)
    {
        var model = config.Model;
        var image = model.ImageSize.Shape(model.Channels);
        var isUnpaired = config.Task == TaskKinds.Unpaired;
        var condition = isUnpaired ? image : getConditionShape();
        List<MetricInput> inputs =
        [
            Create("generated", image),
            Create("condition", condition),
            Create(Sampler.Latents, [model.LatentDim]),
        ];
        return isUnpaired ? inputs : [.. inputs, Create("real", image)];

        static MetricInput Create(string name, long[] shape) =>
            new(name, [1, .. shape], new float[shape.Aggregate(1L, (product, side) => product * side)]);
    }
}
