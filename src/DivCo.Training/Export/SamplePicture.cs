using System.Runtime.InteropServices;
using DivCo.Training.Data;

namespace DivCo.Training.Export;

/// <summary>
/// The picture of a checkpoint's samples, with a row for each condition. If conditions are images, a row starts with its input, and with the target of a pair.
/// </summary>
internal static class SamplePicture
{
    /// <param name="samples">Images of the conditions, as returned by <see cref="FixedSamples.Generate"/>.</param>
    public static byte[] EncodePng(Dataset dataset, IReadOnlyList<int> conditions, float[] samples)
    {
        var colours = SampleGrid.CountColours(dataset);
        var size = FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize);
        var generated = samples.Chunk(dataset.Channels * size.Pixels).Chunk(FixedSamples.PerCondition);
        List<float> cells = [];
        foreach (var (condition, row) in conditions.Zip(generated))
        {
            var real = ReadRealImages(dataset, condition)
                .Select(image => AreaResize.Apply(image, dataset.ImageSize, size));
            foreach (var image in real.Concat(row))
            {
                cells.AddRange(SampleGrid.ToVisible(image, image.Length / size.Pixels, colours));
            }
        }

        var columns = cells.Count / conditions.Count / colours / size.Pixels;
        return SampleGrid.EncodePng(
            CollectionsMarshal.AsSpan(cells),
            conditions.Count,
            columns,
            colours,
            size,
            NameRows(dataset, conditions),
            NameColumns(dataset)
        );
    }

    private static float[][] ReadRealImages(Dataset dataset, int condition)
    {
        var image = new float[dataset.ImageLength];
        switch (dataset)
        {
            case ImagePairs pairs:
                var input = new float[pairs.InputLength];
                pairs.CopyPair(condition, Augmentation.None, input, image);
                return [input, image];
            case ImageDomains:
                dataset.CopyCondition(condition, image);
                return [image];
            default:
                return [];
        }
    }

    private static string[] NameColumns(Dataset dataset) =>
        dataset switch
        {
            ImagePairs => ["input", "target", "samples"],
            ImageDomains => ["input", "samples"],
            _ => [],
        };

    private static IEnumerable<string> NameRows(Dataset dataset, IReadOnlyList<int> conditions) =>
        dataset switch
        {
            LabelledImages images => conditions.Select(label => SampleGrid.Label(images.NameOf(label), label)),
            ImageDomains domains => conditions
                .Select(input => input < domains.CountA ? 1 : 0)
                .Select(domain => $"to {SampleGrid.Label(domains.DomainNames[domain], domain)}"),
            _ => [],
        };
}
