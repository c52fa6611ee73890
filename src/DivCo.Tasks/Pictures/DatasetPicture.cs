using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Pictures;

/// <summary>Draws the first images of a data set as the training sees them: resized, cropped and mirrored.</summary>
public static class DatasetPicture
{
    private const int Columns = 8;
    private const int MostRows = 24;
    private const float Empty = -0.25f; // Cells without an image get the same grey as the gaps between images.

    /// <summary>Encodes the picture as PNG, with a row for each class or domain. Image pairs have a row of inputs above a row of targets.</summary>
    /// <param name="seed">The trial's seed, which determines how images are cropped and mirrored.</param>
    public static byte[] EncodePng(Dataset dataset, ulong seed)
    {
        var size = FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize);
        var colours = SampleGrid.CountColours(dataset);
        var rows = ListRows(dataset, new AugmentationStream(seed));
        var cells = new float[rows.Length * Columns * colours * size.Pixels];
        Array.Fill(cells, Empty);
        foreach (var (number, row) in rows.Index())
        {
            var image = new float[row.Channels * dataset.ImageSize.Pixels];
            for (var i = 0; i < Math.Min(row.Count, Columns); i++)
            {
                row.Copy(i, image);
                var cell = SampleGrid.ToVisible(
                    AreaResize.Apply(image, dataset.ImageSize, size),
                    row.Channels,
                    colours
                );
                cell.CopyTo(cells, ((number * Columns) + i) * cell.Length);
            }
        }

        return SampleGrid.EncodePng(cells, rows.Length, Columns, colours, size, rows.Select(row => row.Name));
    }

    private static Row[] ListRows(Dataset dataset, AugmentationStream varied) =>
        dataset switch
        {
            LabelledImages images =>
            [
                .. from label in Enumerable.Range(0, Math.Min(images.Conditions, MostRows))
                let some = images.FindImages(label)
                let name = SampleGrid.Label(images.ClassNames[label], label)
                select new Row(name, some.Length, images.Channels, (i, image) =>
                    images.CopyImage(some[i], varied.Draw(0, i), image)
                ),
            ],
            ImagePairs pairs =>
            [
                new("input", pairs.Count, pairs.InputChannels, (i, image) =>
                    CopyInput(pairs, i, varied.Draw(0, i), image)
                ),
                new("target", pairs.Count, pairs.Channels, (i, image) =>
                    pairs.CopyPair(i, varied.Draw(0, i), new float[pairs.InputLength], image)
                ),
            ],
            ImageDomains domains =>
            [
                new(domains.DomainNames[0], domains.CountA, domains.Channels, (i, image) =>
                    domains.CopyA(i, varied.Draw(0, i), image)
                ),
                new(domains.DomainNames[1], domains.CountB, domains.Channels, (i, image) =>
                    domains.CopyB(i, varied.Draw(0, i, side: 1), image)
                ),
            ],
            _ => throw new ArgumentException($"data set {dataset.Name} has no images to show", nameof(dataset)),
        };

    private static void CopyInput(ImagePairs pairs, int index, Augmentation augmentation, float[] image) =>
        pairs.CopyPair(index, augmentation, image.AsSpan(0, pairs.InputLength), new float[pairs.ImageLength]);

    /// <param name="Copy">Copies an image of the row, given its position.</param>
    private sealed record Row(string Name, int Count, int Channels, Action<int, float[]> Copy);
}
