using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>The picture and the sample metrics of the checkpoints of DivCo's own step.</summary>
internal sealed class GanSamples(TrainingRun run, GanTask task, Dataset? heldOut, CancellationToken abort)
    : ICheckpointSamples
{
    private readonly GanJudge _judge = new(task.Dataset, heldOut, abort);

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

    public void Dispose() => _judge.Dispose();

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
            var own = OwnMetrics.Compute(run.Replica.Config, task, weights, images, abort);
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
}
