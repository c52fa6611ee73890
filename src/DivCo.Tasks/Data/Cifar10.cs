using System.Security.Cryptography;
using DivCo.Images;
using DivCo.Images.Packs;

namespace DivCo.Tasks.Data;

/// <summary>
/// CIFAR-10 (Krizhevsky 2009): colour photographs in ten classes, 32 x 32, 50,000 for training and 10,000 for testing. This class reads the binary
/// version, in which an image is one label byte, followed by 3 x 32 x 32 colour bytes.
/// </summary>
internal static class Cifar10
{
    public const string DatasetName = "cifar-10";

    private const string PublishedFolder = "cifar-10-batches-bin";
    private const string Fix =
        $"Unpack cifar-10-binary.tar.gz and set DIVCO_DATA to the folder that holds {PublishedFolder}/ (or {DatasetName}/).";
    private const int RecordBytes = 1 + (3 * 32 * 32);
    private const int RecordsPerFile = 10_000;

    /// <summary>SHA-256 of the files in the published cifar-10-binary.tar.gz.</summary>
    private static readonly Dictionary<string, string> _published = new()
    {
        ["data_batch_1.bin"] = "cee916563c9f80d84e3cc88e17fdc0941787f1244f00a67874d45b261883ada5",
        ["data_batch_2.bin"] = "a591ca11fa1708a91ee40f54b3da4784ccd871ecf2137de63f51ada8b3fa57ed",
        ["data_batch_3.bin"] = "bbe8596564c0f86427f876058170b84dac6670ddf06d79402899d93ceea26f67",
        ["data_batch_4.bin"] = "014e562d6e23c72197cc727519169a60359f5eccd8945ad5a09d710285ff4e48",
        ["data_batch_5.bin"] = "755304fc0b379caeae8c14f0dac912fbc7d6cd469eb67a1029a08a39453a9add",
        ["test_batch.bin"] = "8e2eb146ae340b09e24670f29cabc6326dba54da8789dab6768acf480273f65b",
    };

    private static readonly string[] _training =
    [
        .. Enumerable.Range(1, 5).Select(number => $"data_batch_{number}.bin"),
    ];
    private static readonly string[] _test = ["test_batch.bin"];
    private static readonly string[] _classes =
    [
        "airplane",
        "automobile",
        "bird",
        "cat",
        "deer",
        "dog",
        "frog",
        "horse",
        "ship",
        "truck",
    ];

    /// <param name="sha256">Expected hash of each file, by file name. Null for the published files; tests pass the hashes of their own.</param>
    /// <exception cref="DatasetException">The files are missing.</exception>
    public static PublishedSource Find(DatasetRequest request, IReadOnlyDictionary<string, string>? sha256 = null)
    {
        string[] folders = request.DataRoot is { } root
            ? [Path.Combine(root, DatasetName), Path.Combine(root, PublishedFolder), root]
            : [];
        var files = Array.ConvertAll(request.Split == Split.Train ? _training : _test, name => new PublishedFile(
            name,
            RecordsPerFile * RecordBytes,
            (sha256 ?? _published)[name],
            Fix
        ));
        return new PublishedSource(
            request,
            PackDescription.For(DatasetKind.LabelledImages, _classes, channels: 3),
            files.Length * RecordsPerFile,
            PublishedFile.Find(DatasetName, folders, files),
            contents => (Hash(contents), contents.SelectMany(Samples))
        );
    }

    private static IEnumerable<(int Label, byte[] Levels)> Samples(byte[] file) =>
        file.Chunk(RecordBytes).Select(record => ((int)record[0], record[1..]));

    /// <summary>Returns the SHA-256 of the concatenated files.</summary>
    private static string Hash(byte[][] contents)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        Array.ForEach(contents, hash.AppendData);
        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }
}
