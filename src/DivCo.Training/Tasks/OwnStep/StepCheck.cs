using System.Runtime.InteropServices;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.OwnStep;

/// <summary>Tests a step before it's trained. Call the public methods in a separate process: libtorch ends it if it can't compile a method.</summary>
public static class StepCheck
{
    /// <inheritdoc cref="StepFile.IsStep"/>
    public static bool IsStep(string path) => StepFile.IsStep(path);

    /// <summary>Checks the operators of a step's file, and compiles its methods for CPUs and for GPUs.</summary>
    /// <param name="isOutline">True for a checkpoint's copy, of which only <c>sample</c> and <c>measure</c> ever run.</param>
    /// <returns>The reasons why GPUs can't train the step. Null if they can.</returns>
    /// <exception cref="ExportedNetworkException">The step can't be trained. The message names the user's lines.</exception>
    public static string? Compile(string path, bool isOutline)
    {
        TorchRuntime.Initialise();
        var step = StepFile.Read(path).Description;
        var methods = step
            .Methods.Where(method => !isOutline || method == step.Sample || method == step.Measure)
            .ToList();
        Compile(methods, isForGpus: false);
        try
        {
            Compile(methods, isForGpus: true);
            return null;
        }
        catch (ExportedNetworkException e)
        {
            return e.Message;
        }
    }

    /// <summary>Compares a trial's step with its settings and its data. Then runs each method once, with the trial's precision.</summary>
    /// <exception cref="TrainingConfigException">The step doesn't fit, or libtorch refuses an operator. The message has a line for each error.</exception>
    /// <exception cref="DatasetException">The data set can't be opened on this machine.</exception>
    /// <exception cref="ExternalException">The device has failed, or is out of memory.</exception>
    public static void Run(TrainingConfig config, string? dataRoot, ComputeDevice device)
    {
        TorchRuntime.EnterThread();
        var dataset = DatasetCatalog.Open(config, Split.Train, dataRoot);
        using var task = StepTask.Open(config, dataset, device.WithPrecision(config.Precision));
        ExportedNetwork.Explain(StepFile.Field, config.Step!.File, () =>
        {
            InitialWeights.Draw(task.State, config.Seed);
            var faults = new NetworkFaults();
            foreach (var (update, described) in task.Updates.Zip(task.Tensors.File.Description.Updates))
            {
                faults.Try(() => TryMethod(described.Method, config, () => RunUpdate(task, update)));
                foreach (var method in described.After)
                {
                    faults.Try(() =>
                        TryMethod(method, config, () =>
                            new StepFunction(method, task.Tensors).Call(task.CreateCall(0, 0))
                        )
                    );
                }
            }

            faults.ThrowIfAny();
            return task;
        });
    }

    /// <summary>Compares the held-out rows with a step that has passed <see cref="Run"/>. Returns a warning if its metrics need some and get none.</summary>
    /// <exception cref="TrainingConfigException">The rows can't be used, or lack a tensor.</exception>
    public static string? CheckHeldOut(TrainingConfig config, string? dataRoot)
    {
        const string Field = "trial.dataset.path";
        var step = StepFile.Read(config.Step!.File).Description;
        try
        {
            Require(step.Batch, BatchSource.For(DatasetCatalog.Open(config, Split.Test, dataRoot)).Fields);
            return null;
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            return step.Measure is null
                ? null
                : $"{Field}: there are no held-out rows, so measure gets training rows and can't show overfitting; add a folder test (or testA and testB), or write the pack with held_out";
        }
        catch (DatasetException e)
        {
            throw new TrainingConfigException(
                $"{Field}: the held-out rows can't be used: {e.Message.ReplaceLineEndings(" ")}"
            );
        }
    }

    /// <summary>Returns a text that identifies the rows that <see cref="Run"/> and <see cref="CheckHeldOut"/> read.</summary>
    /// <inheritdoc cref="Run" path="/exception"/>
    public static string DescribeData(TrainingConfig config, string? dataRoot)
    {
        var training = DatasetCatalog.Open(config, Split.Train, dataRoot).Sha256;
        try
        {
            return $"{training} {DatasetCatalog.Open(config, Split.Test, dataRoot).Sha256}";
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            return training;
        }
    }

    /// <exception cref="DatasetException">The rows lack a tensor, or have it with another shape or type.</exception>
    internal static void Require(IEnumerable<TensorField> needed, IEnumerable<TensorField> rows)
    {
        var given = rows.Select(Describe).ToList();
        if (needed.Select(Describe).Except(given).ToList() is [_, ..] missing)
        {
            throw new DatasetException(
                $"the step reads {string.Join(", ", missing)}, but the rows have {string.Join(", ", given)}; write them with the names, crops and types of the training rows"
            );
        }
    }

    /// <summary>Returns an error for each metric of a sweep that a step doesn't report. Needs no data.</summary>
    /// <param name="path">A file that has passed <see cref="Compile(string, bool)"/>.</param>
    public static IEnumerable<Violation> CheckGoals(SweepSpec sweep, string path)
    {
        var reported = ListMetrics(StepFile.Read(path).Description);
        foreach (var (field, name) in GoalRules.MetricsOf(sweep).Where(goal => !reported.Contains(goal.Name)))
        {
            var advice =
                name == MetricNames.ImageDistance
                    ? $". For {name}, its method sample must return an image with the name and the shape of one in the batch"
                    : NearestKey.Suggest(name, reported);
            yield return new(
                field,
                $"the step doesn't report {name}; choose one of {string.Join(", ", reported)}{advice}"
            );
        }
    }

    /// <param name="data">The tensors that the trial's data set has.</param>
    /// <exception cref="TrainingConfigException">The step doesn't fit. The message has a line for each error.</exception>
    internal static void ThrowIfUnfit(StepFile file, TrainingConfig config, IReadOnlyList<TensorField> data)
    {
        List<string> errors = [.. CompareData(file, config, data), .. CompareSettings(file, config)];
        if (errors.Count > 0)
        {
            throw new TrainingConfigException(string.Join('\n', errors));
        }
    }

    private static string Describe(TensorField tensor) =>
        $"{tensor.Name} {ExportedNetwork.ShapeText([.. tensor.Shape.Cast<long?>()])} {(tensor.IsInteger ? "int64" : "float32")}";

    /// <summary>Returns the names of the metrics that a step's checkpoints have.</summary>
    private static List<string> ListMetrics(StepDescription step)
    {
        List<string> names = [.. step.Measure?.Results ?? []];
        if (step.GeneratedImages.Any())
        {
            names.AddRange(MetricNames.ImageDistance, MetricNames.RealismGap, MetricNames.FitGap);
            names.AddRange(RandomLayer.Find(step.Sample!.Graph).Count > 0 ? [MetricNames.Diversity] : []);
        }

        return [.. names, .. step.Losses.Select(name => MetricNames.LossPrefix + name)];
    }

    private static IEnumerable<string> CompareData(
        StepFile file,
        TrainingConfig config,
        IReadOnlyList<TensorField> data
    )
    {
        var step = file.Description;
        if (file.IsOutline)
        {
            yield return $"{StepFile.Field}: the file lacks weights, as a checkpoint's copy does; name the file that divco.save_step has written.";
        }

        var rows = config.BatchSize / config.DataShards;
        if (rows != step.Rows)
        {
            yield return $"trial.batch_size: {config.BatchSize} with shards.data {config.DataShards} gives each shard {CountText.Format(rows, "row")}, but the step was saved for {step.Rows}; use {step.Rows * config.DataShards}, or save the step with a batch of {rows}.";
        }

        var given = data.Select(Describe).ToList();
        foreach (var needed in step.Batch.Select(Describe).Except(given))
        {
            yield return $"{StepFile.Field}: it reads {needed}, but the data has {string.Join(", ", given)}; save the step with a batch of this data.";
        }
    }

    private static IEnumerable<string> CompareSettings(StepFile file, TrainingConfig config)
    {
        foreach (
            var given in ParameterPath.In(config.Spec).Where(path => ParameterPath.Get(config.Spec, path) is not null)
        )
        {
            var path = given.Contains('.') ? given : StepFields.Shorthands.GetValueOrDefault(given, given);
            if (
                StepFields.NamedGroups.Contains(path.Split('.')[0])
                && StepRules.FindUnknownName(file.Description, path) is { } error
            )
            {
                yield return $"trial.{given}: {error}.";
            }
        }

        var settings = new StepSettings(config.Spec, file.Defaults);
        foreach (
            var network in file.Description.Networks.Where(network =>
                settings.GetOptimizer(network).Schedule.Curve == DecayCurve.Constant
            )
        )
        {
            string[] unused = [$"optimizers.{network}.decay_from", $"optimizers.{network}.final_factor"];
            foreach (var path in unused.Where(path => ParameterPath.Get(config.Spec, path) is not null))
            {
                yield return $"trial.{path}: isn't used with a constant learning rate; remove it, or set optimizers.{network}.schedule.";
            }
        }
    }

    private static void Compile(List<StepMethod> methods, bool isForGpus)
    {
        var faults = new NetworkFaults();
        List<string> scripts = [];
        foreach (var method in methods)
        {
            faults.Try(() => scripts.Add(TorchScriptWriter.WriteMethod(method.Graph, isForGpus)));
        }

        faults.ThrowIfAny();
        scripts.ForEach(script => _ = CompiledScripts.Get(script).Value);
    }

    private static void RunUpdate(StepTask task, GanUpdate update)
    {
        Tensor terms;
        using (task.Device.Forward())
        {
            terms = update.Forward(shard: 0).Statistics!;
        }

        if (terms.requires_grad)
        {
            using var arithmetic = task.Device.Backward();
            terms.sum().backward();
        }
    }

    private static void TryMethod(StepMethod method, TrainingConfig config, Action run)
    {
        using var scope = NewDisposeScope();
        try
        {
            run();
        }
        catch (ExternalException e) when (TorchError.MustRepeat(e))
        {
            var advice =
                config.Precision == Precision.Bf16
                    ? "call float() on its inputs, or use precision: tf32"
                    : "use other operators there";
            throw new ExportedNetworkException(
                $"{NodeOrigin.FindLayer(method.Graph, e)} fails in {method.Name}: {ExportedNetworkException.Quote(e)}; {advice}",
                e
            );
        }
    }
}
