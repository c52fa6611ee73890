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

    /// <summary>Makes the samples of a few held-out rows. Returns a function that draws them as PNG, and that no longer needs the step.</summary>
    public Func<byte[]> PreparePicture(TrainedStep step)
    {
        var rows = step.SampleForPicture([.. heldOut.ChooseShown().Select(heldOut.Get)]);
        return () => StepPicture.Encode(rows, step.IsImage);
    }

    /// <summary>
    /// Makes the samples for the metrics, and returns a function that no longer needs the step. The function returns the mean results of
    /// <c>measure</c>. If the step generates an image of the data, it adds the image distance and the diversity.
    /// </summary>
    /// <param name="measuredRows">The most rows that <c>measure</c> gets.</param>
    /// <exception cref="DatasetException">The rows are damaged.</exception>
    /// <exception cref="TrainingConfigException">A result of <c>measure</c> has a name that isn't allowed.</exception>
    public Func<Dictionary<string, double>> PrepareMetrics(TrainedStep step, int measuredRows = MeasuredRows)
    {
        var measured = heldOut.Choose(step.Probe.Measures.Count > 0 ? measuredRows : 0);
        var measuring = new SampleRequest { Measured = measured.Length };
        if (!step.Probe.GeneratedImages.Any())
        {
            var means = Average(Sample(step, heldOut, measured, measuring));
            return () => means;
        }

        // Usually the judge needs the same samples, so one series serves both. It has the values that two would have.
        var (judged, request) = _judge.ChooseSamples(step);
        var isShared = _judge.Rows == heldOut && judged.Zip(measured).All(pair => pair.First == pair.Second);
        var shared = isShared ? measured : [];
        int[] rows = [.. judged, .. shared.Skip(judged.Length)];
        var samples = Sample(step, _judge.Rows, rows, request with { Measured = shared.Length });
        var metrics = Average(isShared ? samples : Sample(step, heldOut, measured, measuring));
        if (step.Probe.IsRandom)
        {
            metrics[MetricNames.Diversity] = MeasureDiversity(step);
        }

        var judge = _judge.Prepare(step, samples[..judged.Length]);
        return () => metrics.Concat(judge()).ToDictionary();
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
