using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.Alternating;

/// <summary>Checks that a trial's networks from PyTorch fit the trial, before any training. The trial repeats these checks when it starts.</summary>
public static class TrialNetworkCheck
{
    /// <summary>
    /// Opens the exported networks and metrics of a trial, and compares their inputs and outputs with the trial's settings and
    /// data set. Then runs each on a device, with the trial's precision and R1 penalty.
    /// </summary>
    /// <param name="unusable">Files that have failed <see cref="NetworkCheck"/>, or aren't on this machine. They are never run.</param>
    /// <returns>Warnings about problems that may keep the networks from learning. Each starts with the name of the field.</returns>
    /// <exception cref="TrainingConfigException">A network or the data doesn't fit the trial. The message has a line for each error.</exception>
    /// <exception cref="DatasetException">The data set can't be opened on this machine.</exception>
    /// <exception cref="System.Runtime.InteropServices.ExternalException">The device has failed, or is out of memory.</exception>
    public static IReadOnlyList<string> Run(
        TrainingConfig config,
        string? dataRoot,
        ComputeDevice? device = null,
        HashSet<string>? unusable = null
    )
    {
        var model = config.Model;
        var (condition, hasAttributes) = DescribeCondition(config, dataRoot);
        var hasOneRow = config.BatchSize == config.DataShards;
        var place = (device ?? ComputeDevice.Cpu).WithPrecision(config.Precision);
        using var terms = new DiversityTerms(config);
        var hasOneLatent = terms.SecondCode == SecondCode.None && (terms.Contrast is null || config.ContrastEvery > 1);
        List<string> errors = [];
        List<TrialNetwork> opened = [];

        foreach (var (name, file) in model.Exported)
        {
            Check($"trial.model.{name}", file, () => CheckNetwork(name, file));
        }

        foreach (var file in config.Metrics)
        {
            Check(file.Field, file.Path, () => CheckMetric(file));
        }

        if (errors.Count > 0)
        {
            throw new TrainingConfigException(string.Join('\n', errors));
        }

        var trained = opened.Where(one => one.Role != "encoder" && !IsUnusable(one.File));
        string?[] warnings =
        [
            .. opened.Select(NetworkWarnings.FindUnboundedImages),
            NetworkWarnings.FindIgnoredLabels(opened, condition),
            .. trained.Select(network => NetworkWarnings.FindUntrained(network, config.Optimizer)),
        ];
        return [.. warnings.OfType<string>()];

        ExportedNetwork CheckNetwork(string role, string file)
        {
            var (network, getsOneRow) = role switch
            {
                "generator" => (
                    new ExportedGenerator(file, model, condition, place).Network,
                    hasOneRow && hasOneLatent
                ),
                "encoder" => (new ExportedEncoder(file, model, place).Network, false),
                _ => (
                    new ExportedDiscriminator(file, config, condition, place)
                        .RequireFeatures(terms.NeedsTrunk(model))
                        .Network,
                    hasOneRow
                ),
            };
            opened.Add(new TrialNetwork(role, file, network));
            if (role == "encoder" && !IsUnusable(file))
            {
                NetworkCheck.RequireInputGradient(file);
            }

            if (getsOneRow && !IsUnusable(file))
            {
                NetworkCheck.RunOneRow(file);
            }

            if (!IsUnusable(file))
            {
                NetworkCheck.RunLikeTraining(network, place, withR1: config.R1 > 0 && role == "discriminator");
            }

            return network;
        }

        ExportedNetwork CheckMetric(MetricFile file)
        {
            TorchRuntime.EnterThread();
            using var metric = ExportedMetric.Open(file, MetricInputs.Describe(config, condition), place);
            if (!IsUnusable(file.Path))
            {
                NetworkCheck.RunMetric(metric, place);
            }

            return metric.Network;
        }

        bool IsUnusable(string file) => unusable?.Contains(file) == true;

        void Check(string field, string file, Func<ExportedNetwork> run)
        {
            if (IsUnusable(file) && !File.Exists(file))
            {
                return;
            }

            try
            {
                ExportedNetwork.Explain(field, file, run).CheckLabels(field, hasAttributes);
            }
            catch (TrainingConfigException e)
            {
                errors.Add(e.Message);
            }
        }
    }

    /// <summary>Returns a text with everything that <see cref="Run"/> reads from the data set.</summary>
    /// <inheritdoc cref="Run" path="/exception"/>
    public static string DescribeData(TrainingConfig config, string? dataRoot)
    {
        var (shape, hasAttributes) = DescribeCondition(config, dataRoot);
        return $"[{string.Join(", ", shape)}] {hasAttributes}";
    }

    private static (long[] Shape, bool HasAttributes) DescribeCondition(TrainingConfig config, string? dataRoot) =>
        config.Unpaired is null
            ? DatasetCatalog.DescribeCondition(config, dataRoot)
            : (config.Model.ImageSize.Shape(config.Model.Channels), false);
}
