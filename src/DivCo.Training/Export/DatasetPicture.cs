using DivCo.Training.Data;

namespace DivCo.Training.Export;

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
        var varied = new AugmentationStream(seed);
        var rows = dataset switch
        {
            LabelledImages labelled => Classes(labelled, varied),
            ImagePairs pairs => Pairs(pairs, varied),
            ImageDomains domains => Domains(domains, varied),
            _ => throw new ArgumentException($"data set {dataset.Name} has no images to show", nameof(dataset)),
        };
        return SampleGrid.EncodePng(
            [.. rows.SelectMany(row => row.Images).SelectMany(image => image)],
            rows.Count,
            Columns,
            SampleGrid.CountColours(dataset),
            FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize),
            rows.Select(row => row.Name)
        );
    }

    private static List<(string Name, float[][] Images)> Classes(LabelledImages images, AugmentationStream varied)
    {
        var shown = Enumerable.Range(0, Math.Min(images.Conditions, MostRows)).Select(_ => new List<int>()).ToList();
        for (var i = 0; i < images.Count; i++)
        {
            var label = images.Label(i);
            if (label < shown.Count && shown[label].Count < Columns)
            {
                shown[label].Add(i);
            }
        }

        return
        [
            .. shown.Select(
                (some, label) =>
                    (
                        SampleGrid.Label(images.NameOf(label), label),
                        Row(images, some.Count, (i, image) => images.CopyImage(some[i], varied.Draw(0, i), image))
                    )
            ),
        ];
    }

    private static List<(string Name, float[][] Images)> Pairs(ImagePairs pairs, AugmentationStream varied)
    {
        var other = new float[Math.Max(pairs.InputLength, pairs.ImageLength)];
        return
        [
            (
                "input",
                Row(
                    pairs,
                    pairs.Count,
                    (i, image) => pairs.CopyPair(i, varied.Draw(0, i), image, Rest(pairs.ImageLength)),
                    pairs.InputChannels
                )
            ),
            (
                "target",
                Row(pairs, pairs.Count, (i, image) =>
                    pairs.CopyPair(i, varied.Draw(0, i), Rest(pairs.InputLength), image)
                )
            ),
        ];

        Span<float> Rest(int length) => other.AsSpan(0, length);
    }

    private static List<(string Name, float[][] Images)> Domains(ImageDomains domains, AugmentationStream varied) =>
        [
            (
                domains.DomainNames[0],
                Row(domains, domains.CountA, (i, image) => domains.CopyA(i, varied.Draw(0, i), image))
            ),
            (
                domains.DomainNames[1],
                Row(domains, domains.CountB, (i, image) => domains.CopyB(i, varied.Draw(0, i, side: 1), image))
            ),
        ];

    /// <param name="channels">Channels of the copied images. Null for those of the data set.</param>
    private static float[][] Row(Dataset dataset, int count, Action<int, float[]> copy, int? channels = null)
    {
        var (size, colours) = (
            FixedSamples.SizeOf(dataset.Channels, dataset.ImageSize),
            SampleGrid.CountColours(dataset)
        );
        var image = new float[(channels ?? dataset.Channels) * dataset.ImageSize.Pixels];
        var row = Enumerable.Repeat(Enumerable.Repeat(Empty, colours * size.Pixels).ToArray(), Columns).ToArray();
        for (var i = 0; i < Math.Min(count, Columns); i++)
        {
            copy(i, image);
            row[i] = SampleGrid.ToVisible(
                AreaResize.Apply(image, dataset.ImageSize, size),
                channels ?? dataset.Channels,
                colours
            );
        }

        return row;
    }
}
