using System.Diagnostics;
using DivCo.Images;
using DivCo.Tasks.Data;
using SkiaSharp;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders with unusable files. All errors are reported at once, each with its file and the fix.</summary>
public sealed class BadFolderTests : IDisposable
{
    private readonly ImageTree _tree = new();

    [Fact]
    public void Many_files_that_cannot_be_used_are_named_together_and_counted()
    {
        _tree.Add("trainB/1.png", 1, 16, 16);
        for (var i = 0; i < 8; i++)
        {
            _tree.Add($"trainA/{i}.png", i, 16, 16).Add($"trainA/text{i}.jpg", [1, 2, 3]);
        }

        _tree.Add("trainA/large.png", 9, 20, 16).Add("trainA/empty.png", []).Add("trainA/photo.heic", [1]);
        var cut = File.ReadAllBytes(_tree.File("trainA/0.png"));
        _tree.Add("trainA/cut.png", cut[..(cut.Length * 2 / 3)]);
        AssertTold(
            DatasetKind.ImageDomains,
            "11 of 21 files cannot be used (repair, convert or remove them): trainA/cut.png is",
            "trainA/empty.png has 0 bytes",
            "trainA/photo.heic is not PNG, JPEG or WebP",
            "trainA/text0.jpg is not an image",
            "trainA/text7.jpg is not an image"
        );
    }

    [Fact]
    public void An_image_that_would_fill_the_memory_is_refused_before_it_is_decoded()
    {
        // A valid header that declares 100,000 x 100,000 pixels, or 40 GB.
        var png = File.ReadAllBytes(_tree.Add("a.png", 1, 16, 16).File("a.png"));
        var header = png[12..29];
        foreach (var at in new[] { 4, 8 })
        {
            header[at] = 0;
            header[at + 1] = 1;
            header[at + 2] = 0x86;
            header[at + 3] = 0xA0;
        }

        header.CopyTo(png, 12);
        var crc = Crc32(header);
        png[29] = (byte)(crc >> 24);
        png[30] = (byte)(crc >> 16);
        png[31] = (byte)(crc >> 8);
        png[32] = (byte)crc;
        _tree.Add("train/1.png", png);
        AssertTold(DatasetKind.ImagePairs, "1 of 1 file cannot be used", "train/1.png");
    }

    /// <summary>Opening a pipe blocks until another process writes to it.</summary>
    [Fact]
    public async Task A_pipe_is_refused_without_waiting_for_it()
    {
        _tree.Add("train/1.png", 1, 16, 16);
        var pipe = _tree.File("train/2.png");
        await Process.Start("mkfifo", pipe).WaitForExitAsync(TestContext.Current.CancellationToken);
        File.CreateSymbolicLink(_tree.File("train/3.png"), pipe);
        await Task.Run(
                () =>
                    AssertTold(
                        DatasetKind.ImagePairs,
                        "2 of 3 files cannot be used",
                        "train/2.png has 0 bytes, or is not a regular file",
                        "train/3.png has 0 bytes"
                    ),
                TestContext.Current.CancellationToken
            )
            .WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
    }

    [Fact]
    public void Missing_and_empty_folders_are_named()
    {
        AssertTold(DatasetKind.ImagePairs, $"{_tree.Root} has no images");
        _tree.Add("trainA/1.png", 1, 8, 8).Add("trainB/readme.txt", [1]);
        AssertTold(DatasetKind.ImageDomains, "trainB", "dataset.target", "such as trainA/1.png");
        _tree.Add("trainB/1.webp", [1]);
        AssertTold(DatasetKind.ImageDomains, "trainB/1.webp is not an image");
        _tree.Add("train/a/1.png", 1, 8, 8).Add("test/b/1.png", 1, 8, 8);
        Assert.Mentions(
            Assert
                .Throws<DatasetException>(() =>
                    DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, 8, Split.Test))
                )
                .Message,
            "classes b,"
        );
        var nowhere = new DatasetRequest("image-folder", Split.Train, 8, 3, null) { Path = "/nowhere/at/all" };
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => DatasetCatalog.Open(nowhere)).Message,
            "no folder",
            "/nowhere/at/all"
        );
    }

    [Fact]
    public void A_file_with_an_odd_width_is_refused_as_a_pair()
    {
        _tree.Add("train/1.png", 1, 17, 8);
        AssertTold(DatasetKind.ImagePairs, "train/1.png is not a pair A|B: 17 x 8");
    }

    [Fact]
    public void Truncated_and_damaged_jpegs_are_reported()
    {
        _tree.Add("a.jpg", 1, 64, 32, format: SKEncodedImageFormat.Jpeg);
        var sound = File.ReadAllBytes(_tree.File("a.jpg"));
        _tree.Add("train/1.jpg", sound[..(sound.Length / 2)]);
        AssertTold(DatasetKind.ImagePairs, "train/1.jpg is cut off");
    }

    public void Dispose() => _tree.Dispose();

    private void AssertTold(DatasetKind kind, params string[] parts)
    {
        var request = _tree.Request(kind, 8) with
        {
            Patterns = new(InputHalf: kind == DatasetKind.ImagePairs ? "left" : null),
        };
        var message = Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request)).Message;
        Assert.All(parts, part => Assert.Contains(part, message, StringComparison.Ordinal));
    }

    private static uint Crc32(byte[] bytes)
    {
        var crc = uint.MaxValue;
        foreach (var one in bytes)
        {
            crc ^= one;
            for (var bit = 0; bit < 8; bit++)
            {
                crc = (crc & 1) != 0 ? (crc >> 1) ^ 0xEDB88320 : crc >> 1;
            }
        }

        return ~crc;
    }
}
