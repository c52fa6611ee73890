using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.PythonSteps;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>The picture and the sample metrics of the checkpoints of DivCo's own step.</summary>
internal sealed class GanSamples(TrainingRun run, GanTask task, Dataset? heldOut, CancellationToken abort)
    : ICheckpointSamples
{
    private readonly GanJudge _judge = new(task.Dataset, heldOut, abort);
    private readonly OwnMetrics _own = new(task.Config.Metrics, StepHost.Beside(task.Device));

    public (byte[] Png, Dictionary<string, double> Metrics) Compute(WrittenCheckpoint checkpoint)
    {
        var (images, measured) = Generate(checkpoint);
        var rows = task.PictureConditions.Count;
        var metrics = new Dictionary<string, double>(measured)
        {
            [MetricNames.Diversity] = Diversity.Compute(images, rows, FixedSamples.PerCondition),
            [MetricNames.SampleVariance] = Diversity.LeastVariance(images, rows, FixedSamples.PerCondition),
        };
        return (SamplePicture.EncodePng(task.Dataset, task.PictureConditions, images), metrics);
    }

    public void Dispose()
    {
        _judge.Dispose();
        _own.Dispose();
    }

    /// <summary>Generates the sample images of a checkpoint, and computes the default metric and the user's. Its weights take up the device's memory only during this call.</summary>
    private (float[] Images, Dictionary<string, double> Metrics) Generate(WrittenCheckpoint checkpoint)
    {
        List<FlatTensors> weights = [];
        try
        {
            weights.AddRange(task.State.Select(tensors => new FlatTensors(tensors.Layout, tensors.Device)));
            CheckpointResults.Load(checkpoint, weights);
            var images = (run.Evaluation?.Test ?? task.Dataset) as ConditionedImages;
            var judged = _judge.Judge(task, weights, seed: 0).Metrics;
            var own = MeasureOwn(weights, images);
            return (
                FixedSamples.Generate(task, weights, run.Replica.Config.Seed, abort),
                own.Concat(judged).ToDictionary()
            );
        }
        finally
        {
            weights.ForEach(tensors => tensors.Dispose());
        }
    }

    /// <summary>Returns the mean of each of the user's metrics. All trials and checkpoints compute them from the same conditions and latents.</summary>
    /// <param name="images">The source of conditions and real images. Null for task unpaired, whose conditions come from the task.</param>
    private Dictionary<string, double> MeasureOwn(List<FlatTensors> weights, ConditionedImages? images)
    {
        if (task.Config.Metrics.Count == 0)
        {
            return [];
        }

        var count = images?.Count ?? task.Conditions;
        var sampler = new ShardedSampler(seed: 0, count, Math.Min(count, OwnMetrics.Samples));
        var rows = Array.ConvertAll(sampler.Batch(0).ToArray(), index => _own.Measure(CreateInputs(index), abort));
        return task.Config.Metrics.Keys.ToDictionary(name => name, name => rows.Average(row => row[name][0]));

        List<MetricInput> CreateInputs(int index)
        {
            using var scope = TorchSharp.torch.NewDisposeScope();
            var latents = new HostTensor<float>(1, task.LatentDim);
            var stream = new PhiloxStream(0, StreamPurpose.EvaluationLatent);
            LatentAugmentation.DrawNormals(stream, 0, index, 0, latents.Values);
            var condition = new HostTensor<float>([1, .. task.Dataset.ConditionShape]);
            var real = new float[task.Dataset.ImageLength];
            if (images is null)
            {
                task.Dataset.CopyCondition(index, condition.Values);
            }
            else
            {
                images.CopySample(index, Augmentation.None, condition.Values, real);
            }

            var given = task.Device.Upload(condition);
            var generated = task.Device.Evaluate(() =>
                task.Generate(weights, images is null ? index : 0, latents.Tensor, given).contiguous()
            );
            List<MetricInput> inputs =
            [
                new("generated", generated.shape, ComputeDevice.Read<float>(generated)),
                new("condition", given.shape, condition.Values.ToArray()),
                new("latents", latents.Tensor.shape, latents.Values.ToArray()),
            ];
            return images is null ? inputs : [.. inputs, new("real", generated.shape, real)];
        }
    }
}
