using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>The default metric of a user's step: see <see cref="ImageDistance"/>. The tensors that its method sample reads are the condition.</summary>
internal sealed class StepJudge(TrainedStep step, StepRows training, StepRows heldOut, BatchRunner runner)
{
    private static readonly DatasetMemo<ImageDescription[]> _real = new();

    private readonly StepRows _data = heldOut.Count >= ImageDistance.LeastHeldOut ? heldOut : training;
    private readonly TensorField[] _images = [.. step.Description.GeneratedImages];

    private bool ReadsLabel => step.Inputs.Any(input => input.Name == StepRow.Label);

    private bool ReadsMoreThanLabel => step.Inputs.Any(input => input.Name != StepRow.Label);

    /// <summary>Computes the metrics. The step must generate at least one image of the data.</summary>
    public Dictionary<string, double> Judge()
    {
        var rows = ReadsLabel ? _data.ChooseByClass(ImageDistance.Samples) : _data.Choose(ImageDistance.Samples);
        var count = step.IsRandom ? ImageDistance.Samples : rows.Length;
        var generated = Describe(_images, count, sample =>
        {
            var row = _data.Get(rows[sample % rows.Length]);
            return step.Sample(row, row.Read(), draw: sample / rows.Length);
        });
        var real = Array.ConvertAll(_images, image => DescribeReal(image, rows));
        var realism = ImageDistance.Average([.. generated.Zip(real, ImageDistance.MeasureRealism)]);
        var metrics = ImageDistance.Report(realism, MeasureFit(generated, real, rows));
        var invents = training.Dataset is LabelledImages && !ReadsMoreThanLabel;
        if (invents && TrainingCopies.Measure(generated[0], training.Dataset, runner.Abort) is { } share)
        {
            metrics[MetricNames.CopiedShare] = share;
        }

        return metrics;
    }

    private Estimate MeasureFit(ImageDescription[][] generated, ImageDescription[][] real, int[] rows)
    {
        if (ReadsLabel && _data.Dataset is LabelledImages labelled)
        {
            var labels = Array.ConvertAll(rows, row => labelled.GetVector(labelled.Label(row)));
            return ImageDistance.MeasureLabelFit(generated[0], Repeat(labels), real[0], labels);
        }

        if (!ReadsMoreThanLabel)
        {
            return default;
        }

        if (_data.Dataset is not ImageDomains)
        {
            return ImageDistance.Average([.. generated.Zip(real.Select(Repeat), ImageDistance.MeasureTargetFit)]);
        }

        var inputs = Array.ConvertAll(_images, image =>
            Repeat(DescribeReal(_data.Fields.Single(other => other.Name != image.Name), rows))
        );
        return _images.Length == 1
            ? ImageDistance.MeasureInputFit(generated[0], inputs[0])
            : ImageDistance.MeasureDomainFit(generated, inputs, real);

        T[] Repeat<T>(T[] ofRows) => [.. generated[0].Select((_, sample) => ofRows[sample % ofRows.Length])];
    }

    private ImageDescription[] DescribeReal(TensorField image, int[] rows) =>
        _real.GetOrCompute(
            _data.Dataset,
            $"{image.Name} {string.Join(',', rows)}",
            () => Describe([image], rows.Length, row => _data.Get(rows[row]).Read())[0],
            runner.Abort
        );

    /// <summary>Describes some images of each of <paramref name="count"/> rows, [images, rows].</summary>
    private ImageDescription[][] Describe(TensorField[] images, int count, Func<int, Dictionary<string, Tensor>> read)
    {
        var describers = Array.ConvertAll(images, image => new ImageDescriber(
            _data.Dataset,
            (int)image.Shape[0],
            new((int)image.Shape[1], (int)image.Shape[2])
        ));
        try
        {
            var batches = Enumerable.Range(0, count).Chunk(describers.Min(describer => describer.Rows)).ToArray();
            var found = runner.Run("comparing images", batches.Length, batch => DescribeBatch(batches[batch])).ToList();
            return [.. images.Select((_, image) => found.SelectMany(batch => batch[image]).ToArray())];
        }
        finally
        {
            Array.ForEach(describers, describer => describer.Dispose());
        }

        ImageDescription[][] DescribeBatch(int[] batch)
        {
            using var scope = NewDisposeScope();
            var rows = Array.ConvertAll(batch, ReadImages);
            return
            [
                .. describers.Select(
                    (describer, image) => describer.Describe(cat(Array.ConvertAll(rows, row => row[image]), 0))
                ),
            ];
        }

        Tensor[] ReadImages(int row)
        {
            runner.Abort.ThrowIfCancellationRequested();
            using var scope = NewDisposeScope();
            var tensors = read(row);
            return Array.ConvertAll(images, image => tensors[image.Name].clone().MoveToOuterDisposeScope());
        }
    }
}
