using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Tasks.Data;
using SkiaSharp;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders of ordinary photos: different sizes, some grey, some rotated by the camera, one broken.</summary>
public sealed class PhotoFolderTests : IDisposable
{
    private const int Size = 8;

    private readonly ImageTree _tree = new();

    [Fact]
    public void Where_sizes_differ_the_middle_square_of_each_is_taken()
    {
        _tree.Add("train/a/1.png", 1, 20, Size).Add("train/a/2.png", 2, Size, 12).Add("train/b/1.png", 3, Size, Size);
        var images = Open();
        foreach (var (index, seed, left, top) in new[] { (0, 1, 6, 0), (1, 2, 0, 2), (2, 3, 0, 0) })
        {
            Assert.Equal(
                Levels((channel, x, y) => ImageTree.Level(seed, channel, x + left, y + top)),
                Image(images, index)
            );
        }
    }

    [Fact]
    public void Images_of_one_size_are_used_whole_unless_the_spec_says_otherwise()
    {
        _tree.Add("train/a/1.png", 1, 16, Size);
        var request = _tree.Request(DatasetKind.LabelledImages, Size);
        var whole = Image((LabelledImages)DatasetCatalog.Open(request), 0);
        var pixels = new Pixels(
            16,
            Size,
            3,
            [
                .. from channel in Enumerable.Range(0, 3)
                from y in Enumerable.Range(0, Size)
                from x in Enumerable.Range(0, 16)
                select ImageTree.Level(1, channel, x, y),
            ]
        );
        var squeezed = BicubicResize.Apply(pixels, Size).Levels.ToArray();
        Assert.Equal(Array.ConvertAll(squeezed, level => (float)((level / 127.5) - 1)), whole);
        Assert.Equal(
            Levels((channel, x, y) => ImageTree.Level(1, channel, x + 4, y)),
            Image((LabelledImages)DatasetCatalog.Open(request with { Crop = true }), 0)
        );
    }

    [Fact]
    public void The_images_to_compare_with_are_cut_as_those_to_train_on()
    {
        _tree.Add("train/a/1.png", 1, 16, Size).Add("train/a/2.png", 2, Size, Size).Add("test/a/1.png", 3, 16, Size);
        var test = (LabelledImages)DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size, Split.Test));
        Assert.Equal(Levels((channel, x, y) => ImageTree.Level(3, channel, x + 4, y)), Image(test, 0));
    }

    [Fact]
    public void Grey_and_colour_become_what_the_model_has()
    {
        _tree.Add("train/a/colour.png", 1, Size, Size).Add("train/a/grey.png", 2, Size, Size, grey: true);
        var colour = Open();
        Assert.Equal(Levels((_, x, y) => ImageTree.Level(2, 0, x, y)), Image(colour, 1));
        var grey = (LabelledImages)DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size, channels: 1));
        var image = new float[Size * Size];
        grey.CopyImage(0, image);
        for (var i = 0; i < image.Length; i++)
        {
            var x = i % Size;
            var y = i / Size;
            var luma =
                (0.299 * ImageTree.Level(1, 0, x, y))
                + (0.587 * ImageTree.Level(1, 1, x, y))
                + (0.114 * ImageTree.Level(1, 2, x, y));
            Assert.Equal((luma / 127.5) - 1, image[i], 0.51 / 127.5);
        }
    }

    [Fact]
    public void WebP_is_read_and_a_broken_file_among_many_is_left_out_and_named()
    {
        for (var i = 0; i < 9; i++)
        {
            _tree.Add($"train/a/{i}.webp", i, Size, Size, format: SKEncodedImageFormat.Webp);
        }

        var nine = Open();
        _tree.Add("train/a/broken.jpg", [1, 2, 3]);
        var images = Open();
        Assert.Equal(9, images.Count);
        Assert.Mentions(Assert.Single(images.Skipped), "train/a/broken.jpg", "not an image");
        Assert.Equal(nine.Sha256, images.Sha256);
    }

    /// <summary>EXIF 2.3, tag 0x0112, defines which stored pixel is shown at a position.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    [InlineData(5)]
    [InlineData(6)]
    [InlineData(7)]
    [InlineData(8)]
    public void A_photo_that_the_camera_marked_as_turned_is_put_upright(int orientation)
    {
        _tree.Add("1.jpg", 1, 24, 16, format: SKEncodedImageFormat.Jpeg);
        var file = File.ReadAllBytes(_tree.File("1.jpg"));
        var stored = ImageDecoder.Decode(file);
        var seen = ImageDecoder.Decode(WithOrientation(file, (byte)orientation));
        Assert.Equal(orientation > 4 ? (16, 24) : (24, 16), (seen.Width, seen.Height));
        for (var y = 0; y < seen.Height; y++)
        {
            for (var x = 0; x < seen.Width; x++)
            {
                var (column, row) = orientation switch
                {
                    1 => (x, y),
                    2 => (23 - x, y),
                    3 => (23 - x, 15 - y),
                    4 => (x, 15 - y),
                    5 => (y, x),
                    6 => (y, 15 - x),
                    7 => (23 - y, 15 - x),
                    _ => (23 - y, x),
                };
                Assert.Equal(stored.Levels[(row * 24) + column], seen.Levels[(y * seen.Width) + x]);
            }
        }
    }

    [Fact]
    public void A_report_counts_what_is_there()
    {
        _tree
            .Add("train/cat/1.png", 1, 20, Size)
            .Add("train/cat/2.png", 2, Size, Size, grey: true)
            .Add("train/dog/1.png", 3, Size, Size)
            .Add("train/dog/2.png", []);
        var report = FolderReport.Create(_tree.Request(DatasetKind.LabelledImages, Size));
        Assert.Equal([new("train/cat", 2), new("train/dog", 1)], report.Folders);
        Assert.Equal([new("8 x 8", 2), new("20 x 8", 1)], report.Sizes);
        Assert.Equal((3, 1, true), (report.Count, report.Converted, report.Crop));
        Assert.Mentions(Assert.Single(report.Skipped), "train/dog/2.png", "0 bytes");
    }

    public void Dispose() => _tree.Dispose();

    private LabelledImages Open() =>
        (LabelledImages)DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size));

    private static float[] Image(LabelledImages images, int index)
    {
        var image = new float[3 * Size * Size];
        images.CopyImage(index, image);
        return image;
    }

    private static float[] Levels(Func<int, int, int, byte> level) =>
        [
            .. from channel in Enumerable.Range(0, 3)
            from y in Enumerable.Range(0, Size)
            from x in Enumerable.Range(0, Size)
            select (float)((level(channel, x, y) / 127.5) - 1),
        ];

    /// <summary>Returns the JPEG file with an APP1 segment after its first marker: a TIFF header and one entry.</summary>
    private static byte[] WithOrientation(byte[] jpeg, byte orientation) =>
        [
            .. jpeg[..2],
            0xFF,
            0xE1,
            0,
            34,
            .. "Exif\0\0"u8,
            .. "MM\0*"u8,
            0,
            0,
            0,
            8,
            0,
            1,
            0x01,
            0x12,
            0,
            3,
            0,
            0,
            0,
            1,
            0,
            orientation,
            0,
            0,
            0,
            0,
            0,
            0,
            .. jpeg[2..],
        ];
}
