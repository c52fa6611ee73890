using DivCo.Protocol;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;

namespace DivCo.Training.Evaluation;

/// <summary>
/// The metrics of the checkpoints of one trial with its own step. They always come from the same rows, in the same batches. So they depend only on
/// the weights, the data and the seed.
/// </summary>
/// <param name="heldOut">The rows for the metrics: the held-out ones, or <paramref name="training"/> if there are none.</param>
public sealed class StepEvaluation(StepRows training, StepRows heldOut)
{
    /// <summary>The most rows over which a checkpoint's results of <c>measure</c> are averaged.</summary>
    public const int MeasuredRows = 256;

    private const int DiversityRows = 32;

    private readonly StepJudge _judge = new(training, heldOut);

    /// <summary>The row with which to probe the step.</summary>
    public StepRow Example => heldOut.Get(0);

    /// <summary>Returns the picture of a few held-out rows and their samples, as PNG.</summary>
    public byte[] Draw(TrainedStep step) => step.Draw([.. heldOut.ChooseShown().Select(heldOut.Get)]);

    /// <summary>Returns the mean results of <c>measure</c>. If the step generates an image of the data, adds its image distance and diversity.</summary>
    /// <param name="measuredRows">The most rows that <c>measure</c> gets.</param>
    /// <exception cref="DatasetException">The rows are damaged.</exception>
    /// <exception cref="TrainingConfigException">A result of <c>measure</c> has a name that isn't allowed.</exception>
    public Dictionary<string, double> Compute(TrainedStep step, int measuredRows = MeasuredRows)
    {
        var measured = heldOut.Choose(step.Probe.Measures.Count > 0 ? measuredRows : 0);
        var request = new SampleRequest { Measured = measured.Length };
        if (!step.Probe.GeneratedImages.Any())
        {
            return Average(Sample(step, heldOut, measured, request));
        }

        // Usually both need the same samples, so one series serves them. It has the values that two would have.
        var (judged, describing) = _judge.ChooseSamples(step);
        var isShared = _judge.Rows == heldOut && judged.Zip(measured).All(pair => pair.First == pair.Second);
        var samples = isShared
            ? Sample(step, heldOut, [.. judged, .. measured.Skip(judged.Length)], describing with { Measured = measured.Length })
            : Sample(step, _judge.Rows, judged, describing);
        var metrics = Average(isShared ? samples : Sample(step, heldOut, measured, request));
        metrics = metrics.Concat(_judge.Judge(step, samples[..judged.Length])).ToDictionary();
        if (step.Probe.IsRandom)
        {
            metrics[MetricNames.Diversity] = MeasureDiversity(step);
        }

        return metrics;
    }

    private static List<SampleResult> Sample(TrainedStep step, StepRows data, int[] rows, SampleRequest request) =>
        [.. step.Sample([.. rows.Select(data.Get)], rows.Length, request)];

    /// <summary>Returns the mean of each result of <c>measure</c>, over the rows that have it.</summary>
    private static Dictionary<string, double> Average(List<SampleResult> samples)
    {
        var means = samples
            .SelectMany(sample => sample.Measures)
            .GroupBy(measure => measure.Key, measure => measure.Value)
            .ToDictionary(values => values.Key, values => values.Average());
        StepProbe.CheckNames(samples: [], means.Keys);
        return means;
    }

    /// <summary>Returns the mean RMS difference between the images of two draws.</summary>
    private double MeasureDiversity(TrainedStep step)
    {
        StepRow[] twice = [.. heldOut.Choose(DiversityRows).SelectMany(row => Enumerable.Repeat(heldOut.Get(row), 2))];
        var request = new SampleRequest
        {
            Kept = SampleRequest.All,
            Names = [.. step.Probe.GeneratedImages.Select(image => image.Name)],
        };
        return step.Sample(twice, twice.Length, request)
            .Select(sample => sample.Tensors.SelectMany(tensor => tensor.ToFloats()).ToArray())
            .Chunk(2)
            .Average(draws => Compare(draws[0], draws[1]));

        static double Compare(float[] one, float[] other) =>
            one.Length == other.Length ? PixelDistance.RootMeanSquare(one, other) : double.NaN;
    }
}
