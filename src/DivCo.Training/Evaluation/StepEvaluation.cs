using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Tasks.OwnStep;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// The metrics of a checkpoint of a user's step. One thread computes them row by row, always from the same rows. So they depend only on the weights,
/// the data and the seed.
/// </summary>
public static class StepEvaluation
{
    /// <summary>The most rows over which a checkpoint's results of <c>measure</c> are averaged.</summary>
    public const int MeasuredRows = 256;

    private const int DiversityRows = 32;

    /// <summary>Returns the mean results of <c>measure</c>. If the step generates an image of the data, adds its image distance and diversity.</summary>
    /// <param name="heldOut">The rows for the metrics, of which <c>measure</c> gets at most <paramref name="measuredRows"/>.</param>
    /// <exception cref="DatasetException">The rows are damaged, or don't fit the step.</exception>
    public static Dictionary<string, double> Compute(
        TrainedStep step,
        StepRows training,
        StepRows heldOut,
        BatchRunner runner,
        int measuredRows = MeasuredRows
    )
    {
        StepCheck.Require(step.Description.Batch, training.Fields);
        StepCheck.Require(step.Description.Batch, heldOut.Fields);
        runner = runner with { Threads = 1 };
        Dictionary<string, double> metrics = [];
        if (step.Description.Measure is { } measure)
        {
            var rows = heldOut.Choose(measuredRows);
            var values = runner.Run("measuring rows", rows.Length, i => step.Measure(heldOut.Get(rows[i]))).ToList();
            foreach (var (position, name) in measure.Results.Index())
            {
                metrics[name] = values.Average(row => row[position]);
            }
        }

        var images = step.Description.GeneratedImages.ToList();
        if (images.Count > 0)
        {
            metrics = metrics.Concat(new StepJudge(step, training, heldOut, runner).Judge()).ToDictionary();
        }

        if (images.Count > 0 && step.IsRandom)
        {
            var rows = heldOut.Choose(DiversityRows);
            metrics[MetricNames.Diversity] = runner
                .Run("comparing draws", rows.Length, i => CompareDraws(step, images, heldOut.Get(rows[i])))
                .Average();
        }

        return metrics;
    }

    /// <summary>Returns the root mean square difference between the images of two draws.</summary>
    private static double CompareDraws(TrainedStep step, List<TensorField> images, StepRow row)
    {
        using var scope = NewDisposeScope();
        var tensors = row.Read();
        var values =
            from draw in Enumerable.Range(0, 2)
            let sample = step.Sample(row, tensors, draw)
            from image in images
            from value in TrainedStep.ReadFloats(sample[image.Name])
            select value;
        return Diversity.Compute([.. values], classes: 1, perClass: 2);
    }
}
