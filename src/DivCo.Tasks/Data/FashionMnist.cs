using DivCo.Images;
using DivCo.Images.Packs;

namespace DivCo.Tasks.Data;

/// <summary>
/// Fashion-MNIST (Xiao, Rasul, Vollgraf 2017): grey photographs of ten kinds of garment, 60,000 for training and 10,000 for testing. The
/// images are 28 x 28, padded with background (-1) to 32 x 32. Two more data sets are made from them.
/// </summary>
internal static class FashionMnist
{
    public const string DatasetName = "fashion-mnist";

    /// <summary>Pairs for the shoes and bags. The input is an edge map, and the target is the photograph from which it was computed.</summary>
    public const string EdgesName = "edges-to-fashion";

    /// <summary>Two domains: sneakers (A) and ankle boots (B).</summary>
    public const string DomainsName = "sneakers-to-boots";

    private const string SystemFolder = "/usr/share/datasets/fashion-mnist";
    private const string Fix =
        $"Install the Debian package dataset-fashion-mnist (apt-get install dataset-fashion-mnist), or set DIVCO_DATA to a folder that holds {DatasetName}/ with its files.";
    private const int Original = 28;
    private const int Padded = 32;
    private const int Margin = (Padded - Original) / 2;

    // The files have the IDX format: a header, and then one byte for each pixel or label. Their hashes are checked, so the headers are skipped.
    private const int ImagesHeader = 16,
        LabelsHeader = 8;

    private const int Sandal = 5,
        Sneaker = 7,
        Bag = 8,
        AnkleBoot = 9;

    private static readonly int[] _withEdges = [Sandal, Sneaker, Bag, AnkleBoot];
    private static readonly string[] _classes =
    [
        "t-shirt",
        "trouser",
        "pullover",
        "dress",
        "coat",
        "sandal",
        "shirt",
        "sneaker",
        "bag",
        "ankle boot",
    ];

    private static readonly PublishedFile[] _training = Files(
        "train",
        60_000,
        "c59f468a2f672dc815687fe0f83887768d799fd8a3f3276145d20f83aa44d888",
        "bad3541b69d912435c50bb6ba87bec294ff4f6a2e1246121d8633921760443d9"
    );

    private static readonly PublishedFile[] _test = Files(
        "t10k",
        10_000,
        "5b4141f0afbad91edebe8549f8fcffe087ea10ca49f1dbef5c9a5cd8815ce37b",
        "0402a96d92fd2663957122ceb108a494c5af83dab82d92729df917d7dec38c34"
    );

    /// <summary>Finds the files of one of the three data sets: in DIVCO_DATA, or in the folder of the Debian package if that isn't set.</summary>
    /// <exception cref="DatasetException">The files are missing.</exception>
    public static PublishedSource Find(DatasetRequest request)
    {
        string[] folders = request.DataRoot is { } root ? [Path.Combine(root, DatasetName), root] : [SystemFolder];
        var files = PublishedFile.Find(DatasetName, folders, request.Split == Split.Train ? _training : _test);
        var sha256 = Digest.Of($"images={files[0].Sha256}\nlabels={files[1].Sha256}\n");
        return request.Name switch
        {
            EdgesName => Create(
                PackDescription.For(DatasetKind.ImagePairs, [], channels: 1),
                _withEdges,
                Digest.Of(
                    $"{EdgesName}\nfashion-mnist={sha256}\nlabels={string.Join(',', _withEdges)}\nthreshold={SobelEdges.Threshold}\n"
                ),
                (_, photograph) => (0, WithEdges(photograph))
            ),
            DomainsName => Create(
                PackDescription.For(DatasetKind.ImageDomains, ["sneakers", "ankle boots"], channels: 1),
                [Sneaker, AnkleBoot],
                Digest.Of($"{DomainsName}\nfashion-mnist={sha256}\n"),
                (label, photograph) => (label == Sneaker ? 0 : 1, photograph)
            ),
            _ => Create(
                PackDescription.For(DatasetKind.LabelledImages, _classes, channels: 1),
                [.. Enumerable.Range(0, _classes.Length)],
                sha256,
                (label, photograph) => (label, photograph)
            ),
        };

        // All classes have the same number of images.
        PublishedSource Create(
            PackDescription description,
            int[] labels,
            Digest identity,
            Func<int, byte[], (int, byte[])> toSample
        ) =>
            new(
                request,
                description,
                (files[1].Bytes - LabelsHeader) / _classes.Length * labels.Length,
                files,
                contents =>
                    (
                        $"{identity}",
                        from label in contents[1].Skip(LabelsHeader).Index()
                        where labels.Contains(label.Item)
                        select toSample(label.Item, Pad(contents[0], label.Index))
                    )
            );
    }

    private static PublishedFile[] Files(string prefix, int count, string imagesSha256, string labelsSha256) =>
        [
            new($"{prefix}-images-idx3-ubyte", ImagesHeader + (count * Original * Original), imagesSha256, Fix),
            new($"{prefix}-labels-idx1-ubyte", LabelsHeader + count, labelsSha256, Fix),
        ];

    private static byte[] Pad(byte[] images, int index)
    {
        var levels = new byte[Padded * Padded];
        for (var row = 0; row < Original; row++)
        {
            images
                .AsSpan(ImagesHeader + (((index * Original) + row) * Original), Original)
                .CopyTo(levels.AsSpan(((row + Margin) * Padded) + Margin));
        }

        return levels;
    }

    private static byte[] WithEdges(byte[] photograph)
    {
        var edges = new byte[photograph.Length];
        SobelEdges.Draw(photograph, Padded, edges);
        return [.. edges, .. photograph];
    }
}

/// <summary>
/// Edge detection by the Sobel-Feldman operator (1968). An edge map only says which pixels are on an edge, not which side is brighter, so
/// many photographs fit one map. Uses only integers, so every machine gets the same bits.
/// </summary>
internal static class SobelEdges
{
    /// <summary>Smallest gradient that counts as an edge. A straight border between black and white has a gradient of 1020.</summary>
    public const int Threshold = 256;

    /// <summary>Computes the edge map of an image.</summary>
    /// <param name="levels">size * size grey levels. Pixels beyond the border count as copies of the nearest pixel inside.</param>
    /// <param name="edges">size * size levels: 255 on an edge, 0 elsewhere.</param>
    public static void Draw(ReadOnlySpan<byte> levels, int size, Span<byte> edges)
    {
        for (var y = 0; y < size; y++)
        {
            var above = Row(levels, y - 1, size);
            var row = Row(levels, y, size);
            var below = Row(levels, y + 1, size);
            for (var x = 0; x < size; x++)
            {
                var left = Math.Max(x - 1, 0);
                var right = Math.Min(x + 1, size - 1);
                var across =
                    above[right] + (2 * row[right]) + below[right] - above[left] - (2 * row[left]) - below[left];
                var down = below[left] + (2 * below[x]) + below[right] - above[left] - (2 * above[x]) - above[right];
                edges[(y * size) + x] = (byte)((across * across) + (down * down) >= Threshold * Threshold ? 255 : 0);
            }
        }
    }

    private static ReadOnlySpan<byte> Row(ReadOnlySpan<byte> levels, int y, int size) =>
        levels.Slice(Math.Clamp(y, 0, size - 1) * size, size);
}
