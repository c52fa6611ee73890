using System.Runtime.InteropServices;
using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Export;

/// <summary>
/// The picture of a checkpoint's samples, with a row for each condition. If conditions are images, each row starts with the condition's image.
/// </summary>
internal static class SamplePicture
{
    /// <param name="samples">Images as returned by <see cref="FixedSamples.Generate"/>.</param>
    /// <inheritdoc cref="SampleGrid.EncodePng" path="/param[@name='names']"/>
    public static byte[] EncodePng(GanTask task, Dataset dataset, float[] samples, IEnumerable<string>? names)
    {
        var conditions = task.PictureConditions;
        var colours = SampleGrid.CountColours(dataset);
        var size = FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize);
        var length = dataset.Channels * size.Pixels;
        var cells = new List<float>(conditions.Count * (1 + FixedSamples.PerCondition) * colours * size.Pixels);
        for (var sample = 0; sample < samples.Length / length; sample++)
        {
            using var scope = NewDisposeScope();
            var (row, column) = Math.DivRem(sample, FixedSamples.PerCondition);
            if (column == 0 && task.ConditionImage(conditions[row]) is { } input)
            {
                var small = AreaResize.Apply(ComputeDevice.Read<float>(input), dataset.ImageSize, size);
                cells.AddRange(SampleGrid.ToVisible(small, (int)input.shape[0], colours));
            }

            cells.AddRange(SampleGrid.ToVisible(samples.AsSpan(sample * length, length), dataset.Channels, colours));
        }

        var columns = cells.Count / conditions.Count / colours / size.Pixels;
        return SampleGrid.EncodePng(CollectionsMarshal.AsSpan(cells), conditions.Count, columns, colours, size, names);
    }
}
