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

    /// <summary>Returns the row of each sample that <see cref="Judge"/> needs, and the request for their descriptions.</summary>
    public (int[] Rows, SampleRequest Request) ChooseSamples(TrainedStep step)
    {
        var rows = ChooseRows(step.Probe);
        var count = step.Probe.IsRandom ? ImageDistance.Samples : rows.Length;
        return (Repeat(rows, count), RequestDescriptions(step.Probe.GeneratedImages, count));
    }

    /// <param name="samples">The samples that <see cref="ChooseSamples"/> asks for.</param>
    public Dictionary<string, double> Judge(TrainedStep step, List<SampleResult> samples)
    {
        var generated = ToDescriptions(samples);
        var realRows = ReadReal(step, step.Probe.GeneratedImages);
        var real = ToDescriptions(realRows);
        var realism = ImageDistance.Average([.. generated.Zip(real, ImageDistance.MeasureRealism)]);
        var metrics = ImageDistance.Report(realism, MeasureFit(step, generated, realRows));
        if (
            training.Dataset is LabelledImages images
            && !ReadsMoreThanLabel(step.Probe)
            && TrainingCopies.Measure(generated[0], images, step.Abort) is { } share
        )
        {
            metrics[MetricNames.CopiedShare] = share;
        }

        return metrics;
    }

    private static bool ReadsMoreThanLabel(StepProbe probe) => probe.Inputs.Any(input => input != StepRow.Label);

    private static T[] Repeat<T>(T[] ofRows, int samples) =>
        [.. Enumerable.Range(0, samples).Select(sample => ofRows[sample % ofRows.Length])];

    /// <summary>Returns the descriptions of rows, as [images, rows].</summary>
    private static ImageDescription[][] ToDescriptions(List<SampleResult> rows) =>
        [
            .. rows.SelectMany(row => row.Descriptions.Index())
                .GroupBy(image => image.Index, image => new ImageDescription(image.Item[0], image.Item[1], image.Item[2]))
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

    /// <summary>Returns true if the label is the condition. Beside other inputs, that's only so for the images of a folder.</summary>
    private bool IsJudgedByLabel(StepProbe probe) =>
        probe.Inputs.Contains(StepRow.Label)
        && probe.Batch.Any(tensor => tensor is { Name: StepRow.Label, Shape.Length: <= 1 })
        && (Rows.Dataset is LabelledImages || !ReadsMoreThanLabel(probe));

    private int[] ChooseRows(StepProbe probe) =>
        IsJudgedByLabel(probe) && Rows.Dataset is LabelledImages
            ? Rows.ChooseByClass(ImageDistance.Samples)
            : Rows.Choose(ImageDistance.Samples);

    private Estimate MeasureFit(TrainedStep step, ImageDescription[][] generated, List<SampleResult> realRows)
    {
        var real = ToDescriptions(realRows);
        var count = generated[0].Length;
        if (FindLabels(realRows) is { } labels)
        {
            return ImageDistance.MeasureLabelFit(generated[0], Repeat(labels, count), real[0], labels);
        }

        if (step.Probe.Inputs.Count == 0)
        {
            return default;
        }

        if (Rows.Dataset is not ImageDomains)
        {
            var targets = real.Select(images => Repeat(images, count));
            return ImageDistance.Average([.. generated.Zip(targets, ImageDistance.MeasureTargetFit)]);
        }

        var sources = step.Probe.GeneratedImages.Select(image => step.Probe.Batch.First(one => one.Name != image.Name));
        var inputs = Array.ConvertAll(ToDescriptions(ReadReal(step, sources)), images => Repeat(images, count));
        return generated.Length == 1
            ? ImageDistance.MeasureInputFit(generated[0], inputs[0])
            : ImageDistance.MeasureDomainFit(generated, inputs, real);
    }

    private List<SampleResult> ReadReal(TrainedStep step, IEnumerable<TensorField> images)
    {
        var rows = ChooseRows(step.Probe);
        var request = RequestDescriptions(images, rows.Length) with
        {
            Kept = IsJudgedByLabel(step.Probe) ? rows.Length : 0,
            Names = [StepRow.Label],
        };
        var key = $"{request.Kept} {step.Probe.Rows} {string.Join(' ', request.Images.Select(image => image.Field.Name))}";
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
