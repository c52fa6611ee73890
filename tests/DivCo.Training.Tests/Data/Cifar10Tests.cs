using System.Security.Cryptography;
using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data;

/// <summary>
/// Tests of CIFAR-10 with a generated file, because the real images aren't available here. The
/// file has the published layout: 10,000 records, each with a label and 3 x 32 x 32 bytes.
/// </summary>
public sealed class Cifar10Tests : IDisposable
{
    private const int RecordBytes = 3073;

    private readonly TemporaryFolder _folder = new();
    private readonly byte[] _file = new byte[10_000 * RecordBytes];

    public Cifar10Tests()
    {
        for (var i = 0; i < _file.Length; i++)
        {
            _file[i] = (byte)(i % RecordBytes == 0 ? i / RecordBytes % 10 : (i * 31) ^ (i >> 7));
        }

        Directory.CreateDirectory(_folder.File("cifar-10-batches-bin"));
        File.WriteAllBytes(Batch, _file);
    }

    private string Batch => _folder.File("cifar-10-batches-bin", "test_batch.bin");

    [Fact]
    public void Records_are_labels_and_planes_of_red_green_and_blue()
    {
        var images = Read(flip: false);
        Assert.Equal((10_000, 10, 3, "frog"), (images.Count, images.Classes, images.Channels, images.ClassNames[6]));
        Assert.Equal(Hash, images.Sha256);
        var image = new float[3072];
        foreach (var index in new[] { 0, 17, 9_999 })
        {
            images.CopyImage(index, image);
            Assert.Equal(index % 10, images.Label(index));
            Assert.Equal(
                Enumerable.Range(1, 3072).Select(i => (float)((_file[(index * RecordBytes) + i] / 127.5) - 1)),
                image
            );
        }
    }

    [Fact]
    public void Images_are_mirrored_only_on_request()
    {
        var plain = new float[3072];
        var mirrored = new float[3072];
        var flip = Augmentation.None with { Flip = true };
        Read(flip: false).CopyImage(3, flip, plain);
        Read(flip: true).CopyImage(3, flip, mirrored);
        Assert.All(Enumerable.Range(0, 3072), i => Assert.Equal(plain[i], mirrored[(i / 32 * 32) + 31 - (i % 32)]));
    }

    [Fact]
    public void Missing_short_and_damaged_files_and_other_forms_are_reported()
    {
        Assert.Contains("data_batch_5.bin", Refusal(Split.Train), StringComparison.Ordinal);
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => DatasetCatalog.Open("cifar-10", Split.Test, 32, 3, null)).Message,
            "DIVCO_DATA",
            "not set"
        );
        Assert.Contains(
            "model.channels is 1",
            Assert.Throws<DatasetException>(() => DatasetCatalog.Open("cifar-10", Split.Test, 32, 1, _folder)).Message,
            StringComparison.Ordinal
        );
        File.WriteAllBytes(Batch, _file[1..]);
        Assert.Mentions(Refusal(Split.Test), $"{Batch}", $"{_file.Length}", $"{_file.Length - 1}");
    }

    /// <summary>The generated file has the right size and valid labels, so only its hash shows that these aren't the published images.</summary>
    [Fact]
    public void Only_the_published_images_are_accepted() =>
        Assert.Contains(
            $"{Batch} is damaged: expected SHA-256 8e2eb146ae340b09e24670f29cabc6326dba54da8789dab6768acf480273f65b, found {Hash}",
            Refusal(Split.Test),
            StringComparison.Ordinal
        );

    public void Dispose() => _folder.Dispose();

    private string Hash => Convert.ToHexStringLower(SHA256.HashData(_file));

    private LabelledImages Read(bool flip) =>
        (LabelledImages)
            Cifar10
                .Find(
                    new DatasetRequest("cifar-10", Split.Test, 32, 3, _folder) { Flip = flip },
                    new Dictionary<string, string> { ["test_batch.bin"] = Hash }
                )
                .Open()
                .ToDataset();

    private string Refusal(Split split) =>
        Assert.Throws<DatasetException>(() => DatasetCatalog.Open("cifar-10", split, 32, 3, _folder)).Message;
}
