using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Tasks.Data;
using DivCo.Tasks.Pictures;
using SkiaSharp;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Images and pairs in the forms that other tools and cloud storage produce.</summary>
public sealed class PeoplesImagesTests : IDisposable
{
    private const int Size = 8;

    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Fact]
    public void Transparent_images_are_laid_on_white_and_counted()
    {
        // A transparent red pixel, a half-transparent black one, and an opaque one.
        AddTransparent("a/1.png", new SKColor(255, 0, 0, 0), new SKColor(0, 0, 0, 128), new SKColor(10, 20, 30));
        _tree.Add("a/2.png", 1, 3, 1);
        var report = FolderReport.Create(_tree.Request(DatasetKind.LabelledImages, Size));
        Assert.Equal(1, report.Transparent);
        Assert.Equal(
            [255, 127, 10, 255, 127, 20, 255, 127, 30],
            ImageDecoder.Decode(File.ReadAllBytes(_tree.File("a/1.png"))).Levels.ToArray()
        );
    }

    [Theory]
    [InlineData(DatasetKind.LabelledImages, "classes", "train/cat/b.png", "train/dog/a.png")]
    [InlineData(DatasetKind.ImagePairs, "pairs", "train/1.png", "train/2.png")]
    [InlineData(DatasetKind.ImageDomains, "domains", "trainA/1.png", "trainB/2.png")]
    public void The_hash_covers_the_kind_and_the_name_and_content_of_each_file(
        DatasetKind kind,
        string name,
        params string[] files
    )
    {
        foreach (var (i, file) in files.Index())
        {
            _tree.Add(file, i, 2 * Size, Size);
        }

        Assert.Equal(ExpectedHash(name, files), DatasetCatalog.Open(_tree.Request(kind, Size)).Sha256);
    }

    [Fact]
    public void Pairs_of_two_folders_and_of_one_file_are_the_same_images()
    {
        _tree.Add("together/train/1.png", 7, 2 * Size, Size);
        using var whole = SKBitmap.Decode(_tree.File("together/train/1.png"));
        foreach (var (side, left) in new[] { ("A", 0), ("B", Size) })
        {
            using var half = new SKBitmap();
            Assert.True(whole.ExtractSubset(half, new SKRectI(left, 0, left + Size, Size)));
            using var png = half.Encode(SKEncodedImageFormat.Png, 100);
            _tree.Add($"apart/train{side}/1.png", png.ToArray());
        }

        var (input, target) = Pair("together");
        Assert.Equal((input, target), Pair("apart"), SameValues);
        Assert.Equal((target, input), Pair("apart", isReversed: true), SameValues);
        Assert.Equal((target, input), Pair("together", isReversed: true), SameValues);

        // Each direction needs its own hash, because metrics are cached by this hash and are valid for one direction only.
        Assert.NotEqual(Open("apart", false).Sha256, Open("apart", true).Sha256);
        Assert.NotEqual(Open("together", false).Sha256, Open("together", true).Sha256);

        static bool SameValues((float[], float[]) one, (float[], float[]) other) =>
            one.Item1.SequenceEqual(other.Item1) && one.Item2.SequenceEqual(other.Item2);
    }

    [Fact]
    public void The_hash_of_pairs_in_two_folders_covers_both_files()
    {
        _tree.Add("A/1.png", 1, Size, Size).Add("B/1.png", 2, Size, Size);
        var hashes = "AB".Select(side =>
            Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(_tree.File($"{side}/1.png"))))
        );
        var text = $"image-folder pairs of files\n{string.Concat(hashes)}  A/1.png  B/1.png\n";
        Assert.Equal(
            Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text))),
            Open("", isReversed: false).Sha256
        );
    }

    [Fact]
    public void A_pair_with_one_broken_file_is_left_out()
    {
        _tree.Add("A/1.png", 1, Size, Size).Add("A/2.png", 2, Size, Size).Add("B/1.png", 3, Size, Size);
        _tree.Add("B/2.png", [1, 2, 3]);
        var pairs = (ImagePairs)DatasetCatalog.Open(_tree.Request(DatasetKind.ImagePairs, Size));
        Assert.Equal(1, pairs.Count);
        Assert.Mentions(Assert.Single(pairs.Skipped), "B/2.png", "not an image");
    }

    [Theory]
    [InlineData("version https://git-lfs.github.com/spec/v1\noid sha256:12\nsize 12345\n", "git lfs pull")]
    [InlineData("/annex/objects/SHA256E-s12--34.png\n", "git annex get")]
    [InlineData("<!DOCTYPE html><html>Sign in</html>", "web page")]
    public void Files_that_only_point_to_an_image_are_reported_as_such(string content, string reason)
    {
        for (var i = 0; i < 8; i++)
        {
            _tree.Add($"a/{i}.png", Encoding.UTF8.GetBytes(content));
        }

        var refusal = Assert.Throws<DatasetException>(() =>
            DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size))
        );
        Assert.Mentions(refusal.Message, "8 of 8", $"{reason}");
    }

    /// <summary>Some phones and programs save images in other formats, and people rename these files to .jpg or .png.</summary>
    [Theory]
    [InlineData("\0\0\0\u0018ftypheic\0\0\0\0", "HEIC")]
    [InlineData("\0\0\0\u0018ftypavif\0\0\0\0", "AVIF")]
    [InlineData("II*\0\u0008\0\0\0", "TIFF")]
    [InlineData("%PDF-1.7", "PDF")]
    public void A_renamed_file_of_another_format_is_recognised(string content, string format)
    {
        _tree
            .Add("a/1.png", 1, Size, Size)
            .Add("a/2.png", 2, Size, Size)
            .Add("a/3.jpg", Encoding.UTF8.GetBytes(content));
        var images = DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size));
        Assert.Mentions(Assert.Single(images.Skipped), "a/3.jpg", $"{format}", "JPEG", "PNG");
    }

    [Theory]
    [InlineData("../.git/annex/objects/x/y.png", "git annex get")]
    [InlineData("/mnt/disk/1.png", "/mnt/disk/1.png")]
    public void A_link_whose_file_is_missing_says_where_it_leads(string target, string reason)
    {
        _tree.Add("a/1.png", 1, Size, Size);
        File.CreateSymbolicLink(_tree.File("a/2.png"), target);
        var images = DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size));
        Assert.Mentions(Assert.Single(images.Skipped), "a/2.png", reason);
    }

    /// <summary>Archives from Windows contain names in other encodings. .NET lists these files but can't open them.</summary>
    [Fact]
    public async Task A_file_whose_name_is_not_UTF_8_is_left_out_and_named()
    {
        _tree.Add("a/1.png", 1, Size, Size);
        await ShellAsync("cp a/1.png \"a/$(printf '\\351').png\"");
        var images = DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size));
        await ShellAsync("rm -r a"); // .NET can't delete this file either
        Assert.Mentions(Assert.Single(images.Skipped), "UTF-8", "convmv");
    }

    /// <summary>Scripts often pass an unset variable as an empty string.</summary>
    [Fact]
    public void An_empty_data_root_counts_as_not_set()
    {
        _tree.Add("a/1.png", 1, Size, Size);
        var request = _tree.Request(DatasetKind.LabelledImages, Size) with { DataRoot = "" };
        Assert.Equal(1, FolderReport.Create(request).Count);
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => FolderReport.Create(request with { Path = "mine" })).Message,
            "DIVCO_DATA",
            "not set"
        );
    }

    [Fact]
    public void The_picture_of_a_data_set_has_its_pairs_in_the_order_of_training()
    {
        AddFlat("A/1.png", SKColors.Red);
        AddFlat("B/1.png", SKColors.Blue);
        using var picture = SKBitmap.Decode(DatasetPicture.EncodePng(Open("", isReversed: true), seed: 1));
        var inColour = (
            from y in Enumerable.Range(0, picture.Height)
            from x in Enumerable.Range(0, picture.Width)
            let pixel = picture.GetPixel(x, y)
            where pixel == SKColors.Red || pixel == SKColors.Blue
            select pixel
        ).ToList();
        Assert.Equal((SKColors.Blue, SKColors.Red), (inColour[0], inColour[^1]));
    }

    private async Task ShellAsync(string command)
    {
        var start = new ProcessStartInfo("sh", ["-c", command]) { WorkingDirectory = _tree.Root };
        using var shell = Process.Start(start)!;
        await shell.WaitForExitAsync(TestContext.Current.CancellationToken);
        Assert.Equal(0, shell.ExitCode);
    }

    private (float[] Input, float[] Target) Pair(string folder, bool isReversed = false)
    {
        var input = new float[3 * Size * Size];
        var target = new float[3 * Size * Size];
        Open(folder, isReversed).CopyPair(0, Augmentation.None, input, target);
        return (input, target);
    }

    private ImagePairs Open(string folder, bool isReversed) =>
        (ImagePairs)
            DatasetCatalog.Open(
                _tree.Request(DatasetKind.ImagePairs, Size) with
                {
                    Path = Path.Combine(_tree.Root, folder),
                    Patterns = (folder, isReversed) switch
                    {
                        (_, false) => new(),
                        ("together", _) => new(InputHalf: "right"),
                        ("apart", _) => new(Input: "trainB/*", Target: "trainA/*"),
                        _ => new(Input: "B/*", Target: "A/*"),
                    },
                }
            );

    private void AddFlat(string name, SKColor colour)
    {
        using var bitmap = new SKBitmap(new SKImageInfo(Size, Size, SKColorType.Rgba8888, SKAlphaType.Opaque));
        bitmap.Erase(colour);
        using var png = bitmap.Encode(SKEncodedImageFormat.Png, 100);
        _tree.Add(name, png.ToArray());
    }

    private void AddTransparent(string name, params SKColor[] row)
    {
        using var bitmap = new SKBitmap(new SKImageInfo(row.Length, 1, SKColorType.Rgba8888, SKAlphaType.Unpremul));
        for (var x = 0; x < row.Length; x++)
        {
            bitmap.SetPixel(x, 0, row[x]);
        }

        using var png = bitmap.Encode(SKEncodedImageFormat.Png, 100);
        _tree.Add(name, png.ToArray());
    }

    private string ExpectedHash(string kind, params string[] files)
    {
        var lines = files.Select(file =>
            $"{Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(_tree.File(file))))}  {file}\n"
        );
        return Convert.ToHexStringLower(
            SHA256.HashData(Encoding.UTF8.GetBytes($"image-folder {kind}\n{string.Concat(lines)}"))
        );
    }
}
