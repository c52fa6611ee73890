using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;

namespace DivCo.Training.Evaluation;

/// <summary>
/// The default metric of a user's step: see <see cref="ImageDistance"/>. The values that its method sample reads are the condition. The step must
/// generate at least one image of the data.
/// </summary>
internal sealed class StepJudge(StepRows training, StepRows heldOut)
{
    /// <summary>The real rows with their labels and descriptions, by what they were read for. All checkpoints of a trial need the same.</summary>
    private readonly Dictionary<string, List<SampleResult>> _real = [];

    /// <summary>The rows from which the samples are made, and with which they are compared.</summary>
    public StepRows Rows { get; } = heldOut.Count >= ImageDistance.LeastHeldOut ? heldOut : training;

    /// <summary>Returns the row of each sample that <see cref="Prepare"/> needs, and the request for their descriptions.</summary>
    public (int[] Rows, SampleRequest Request) ChooseSamples(TrainedStep step)
    {
        var rows = ChooseRows(step.Probe);
        var count = step.Probe.IsRandom ? ImageDistance.Samples : rows.Length;
        return (Repeat(rows, count), RequestDescriptions(step.Probe.GeneratedImages, count));
    }

    /// <summary>Reads the real rows. Returns a function that computes the metrics, and that no longer needs the step.</summary>
    /// <param name="samples">The samples that <see cref="ChooseSamples"/> asks for.</param>
    public Func<Dictionary<string, double>> Prepare(TrainedStep step, List<SampleResult> samples)
    {
        var probe = step.Probe;
        var real = ReadReal(step, probe.GeneratedImages);
        var translates = Rows.Dataset is ImageDomains && probe.Inputs.Count > 0;
        var sources = probe.GeneratedImages.Select(image => probe.Batch.First(other => other.Name != image.Name));
        var inputs = translates ? ToDescriptions(ReadReal(step, sources)) : null;
        return () => Judge(probe, ToDescriptions(samples), real, inputs, step.Abort);
    }

    private static bool ReadsMoreThanLabel(StepProbe probe) => probe.Inputs.Any(input => input != StepRow.Label);

    private static T[] Repeat<T>(T[] ofRows, int samples) =>
        [.. Enumerable.Range(0, samples).Select(sample => ofRows[sample % ofRows.Length])];

    /// <summary>Returns the descriptions of rows, as [images, rows].</summary>
    private static ImageDescription[][] ToDescriptions(List<SampleResult> rows) =>
        [
            .. rows.SelectMany(row => row.Descriptions.Index())
                .GroupBy(
                    image => image.Index,
                    image => new ImageDescription(image.Item[0], image.Item[1], image.Item[2])
                )
                .Select(descriptions => descriptions.ToArray()),
        ];

    /// <summary>Returns each row's attributes, or a one-hot vector for its class. Null unless all rows have labels of one such form.</summary>
    private static float[][]? FindLabels(List<SampleResult> rows)
    {
        var tensors = rows.SelectMany(row => row.Tensors).ToList();
        var labels = tensors.ConvertAll(tensor => tensor.ToFloats());
        if (labels.Count != rows.Count || labels.Exists(label => label.Length == 0 || label.Length != labels[0].Length))
        {
            return null;
        }

        if (!tensors[0].Field.IsInteger || labels[0].Length > 1)
        {
            return [.. labels];
        }

        var classes = labels.Select(label => label[0]).Distinct().ToArray();
        return [.. labels.Select(label => Array.ConvertAll(classes, one => one == label[0] ? 1f : 0f))];
    }

    private static Estimate MeasureFit(
        ImageDescription[][] generated,
        List<SampleResult> realRows,
        ImageDescription[][]? inputs
    )
    {
        var real = ToDescriptions(realRows);
        var count = generated[0].Length;
        if (FindLabels(realRows) is { } labels)
        {
            return ImageDistance.MeasureLabelFit(generated[0], Repeat(labels, count), real[0], labels);
        }

        var conditions = Array.ConvertAll(inputs ?? real, images => Repeat(images, count));
        if (inputs is null)
        {
            return ImageDistance.Average([.. generated.Zip(conditions, ImageDistance.MeasureTargetFit)]);
        }

        return generated.Length == 1
            ? ImageDistance.MeasureInputFit(generated[0], conditions[0])
            : ImageDistance.MeasureDomainFit(generated, conditions, real);
    }

    /// <summary>Returns true if the label is the condition. Beside other inputs, that's only so for the images of a folder.</summary>
    private bool IsJudgedByLabel(StepProbe probe) =>
        probe.Inputs.Contains(StepRow.Label)
        && probe.Batch.Any(tensor => tensor is { Name: StepRow.Label, Shape.Length: <= 1 })
        && (Rows.Dataset is LabelledImages || !ReadsMoreThanLabel(probe));

    private int[] ChooseRows(StepProbe probe) =>
        IsJudgedByLabel(probe) && Rows.Dataset is LabelledImages
            ? Rows.ChooseByClass(ImageDistance.Samples)
            : Rows.Choose(ImageDistance.Samples);

    /// <param name="inputs">For translations between two domains, the input of each generated image. Otherwise null.</param>
    private Dictionary<string, double> Judge(
        StepProbe probe,
        ImageDescription[][] generated,
        List<SampleResult> realRows,
        ImageDescription[][]? inputs,
        CancellationToken abort
    )
    {
        var realism = ImageDistance.Average([.. generated.Zip(ToDescriptions(realRows), ImageDistance.MeasureRealism)]);
        var fit = probe.Inputs.Count == 0 ? default : MeasureFit(generated, realRows, inputs);
        var metrics = ImageDistance.Report(realism, fit);
        if (
            training.Dataset is LabelledImages images
            && !ReadsMoreThanLabel(probe)
            && TrainingCopies.Measure(generated[0], images, abort) is { } share
        )
        {
            metrics[MetricNames.CopiedShare] = share;
        }

        return metrics;
    }

    private List<SampleResult> ReadReal(TrainedStep step, IEnumerable<TensorField> images)
    {
        var rows = ChooseRows(step.Probe);
        var request = RequestDescriptions(images, rows.Length) with
        {
            Kept = IsJudgedByLabel(step.Probe) ? rows.Length : 0,
            Names = [StepRow.Label],
        };
        var key =
            $"{request.Kept} {step.Probe.Rows} {string.Join(' ', request.Images.Select(image => image.Field.Name))}";
        if (!_real.TryGetValue(key, out var real))
        {
            real = [.. step.Read([.. rows.Select(Rows.Get)], request)];
            _real[key] = real;
        }

        return real;
    }

    private SampleRequest RequestDescriptions(IEnumerable<TensorField> images, int count)
    {
        var weights = Path.Combine(AppContext.BaseDirectory, ResNet18.FileName);
        return new() { Described = count, Images = [.. images.Select(image => (image, ChooseWeights(image)))] };

        string? ChooseWeights(TensorField image) =>
            ImageDescription.ArePhotos(Rows.Dataset, (int)image.Shape[0]) ? weights : null;
    }
}
