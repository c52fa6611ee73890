using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>The metrics that the user exported from PyTorch. All trials and checkpoints compute them from the same images and latents.</summary>
internal static class OwnMetrics
{
    /// <summary>Number of images that a metric is averaged over, if the data set has so many.</summary>
    public const int Samples = 128;

    /// <summary>Returns the mean of each metric by its name. The metrics run in float32.</summary>
    /// <param name="state">The task's state, or a copy of it.</param>
    /// <param name="images">The source of conditions and real images. Null for task unpaired, whose conditions come from the task.</param>
    public static Dictionary<string, double> Compute(
        TrainingConfig config,
        GanTask task,
        IReadOnlyList<FlatTensors> state,
        ConditionedImages? images,
        CancellationToken abort
    )
    {
        var model = config.Model;
        var device = task.Device;
        var shapes = MetricInputs.Describe(config, images?.ConditionShape ?? model.ImageSize.Shape(model.Channels));
        var count = images?.Count ?? task.Conditions;
        var sampler = new ShardedSampler(seed: 0, count, Math.Min(count, Samples));
        var stream = new PhiloxStream(0, StreamPurpose.EvaluationLatent);
        return config.Metrics.ToDictionary(
            file => file.Name,
            file =>
            {
                using var metric = ExportedMetric.Open(file, shapes, device);
                return sampler.Batch(0).ToArray().Average(index => Measure(metric, index));
            }
        );

        double Measure(ExportedMetric metric, int index)
        {
            abort.ThrowIfCancellationRequested();
            using var _ = no_grad();
            using var scope = NewDisposeScope();
            var drawn = new HostTensor<float>(1, task.LatentDim);
            LatentAugmentation.DrawNormals(stream, 0, index, 0, drawn.Values);
            var latents = device.Upload(drawn);
            var (condition, real) = Read(index);
            var generated = device.Evaluate(() =>
                task.Generate(state, images is null ? index : 0, drawn.Tensor, condition)
            );
            var inputs = new MetricInputs<Tensor>(generated, real, condition, latents).ByName();
            return ComputeDevice.Read<double>(device.Evaluate(() => metric.Sum(inputs)))[0];
        }

        (Tensor Condition, Tensor? Real) Read(int index)
        {
            if (images is null)
            {
                return (task.ConditionImage(index)!.unsqueeze(0), null);
            }

            var condition = new HostTensor<float>([1, .. shapes.Condition]);
            var real = new HostTensor<float>([1, .. shapes.Generated]);
            images.CopySample(index, Augmentation.None, condition.Values, real.Values);
            return (device.Upload(condition), device.Upload(real));
        }
    }
}
