using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Pictures;
using DivCo.Training.Tests.Gan.Paired;
using Sdcb.SimdCodecs.Png;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders of images that aren't square photos: rectangles, patches, label maps and four channels.</summary>
public sealed class ImageFormatTests : IDisposable
{
    private static readonly ImageSize _size = new(6, 10);
    private static readonly PixelFormat _labels = new(1, Labels: ["0", "7", "1"]);

    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Every_value_reaches_the_networks_and_comes_back(int channels)
    {
        var file = ImagePng.Draw(10, 6, channels, 8, Value);
        _tree.Add("a/0.png", file);
        var image = Read(Request(channels));
        Assert.Equal(Draw(channels, (channel, x, y) => (float)((Value(channel, x, y) / 127.5) - 1)), image);

        var given = Decode(file);
        var back = Decode(ResultFile.EncodePng(Pixels.FromValues(image, _size, new(channels))));
        Assert.Equal(given.ColorType, back.ColorType);
        Assert.Equal(given.Pixels, back.Pixels);

        static int Value(int channel, int x, int y) => 20 + (channel * 40) + (y * 10) + x;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void One_image_with_16_bits_is_an_error_although_a_broken_one_is_left_out(bool areLabels)
    {
        for (var i = 0; i < 20; i++)
        {
            _tree.Add($"a/{i}.png", ImagePng.Draw(10, 6, 1, i == 7 ? 16 : 8, (_, _, _) => 1));
        }

        var request = Request(3) with { Format = areLabels ? _labels : null };
        var refusal = Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request));
        Assert.Mentions(refusal.Message, "a/7.png", "16 bits", "docs/datasets.md");
    }

    [Theory]
    [InlineData(256, false)]
    [InlineData(2048, true)]
    public void Images_that_are_much_larger_than_a_patch_get_a_warning(int side, bool hasWarning)
    {
        _tree.Add("a/0.png", ImagePng.Draw(side, side, 1, 8, (_, _, _) => 0));
        var images = DatasetCatalog.Open(Request(1) with { HasPatches = true });
        Assert.Equal(hasWarning, DataSurvey.FindLongRows(images) is not null);
    }

    [Theory]
    [InlineData("grey")]
    [InlineData("palette")]
    [InlineData("colours")]
    public void Labels_are_never_blended_and_come_back_as_their_values(string kind)
    {
        int[] values = kind == "colours" ? [0x000000, 0xFF8000, 0x0000FF] : [0, 7, 1];
        var channels = kind == "colours" ? 3 : 1;
        var palette = kind == "palette" ? Enumerable.Range(0, 24).Select(i => (byte)(200 - i)).ToArray() : null;
        _tree.Add("a/0.png", ImagePng.Draw(30, 18, channels, 8, Value, palette));
        var format = _labels with { Labels = [.. values.Select(value => channels == 3 ? $"#{value:x6}" : $"{value}")] };

        // Each pixel of the result is the middle one of 3 x 3.
        var image = Read(Request(3) with { Format = format });
        Assert.Equal(Draw(3, (label, x, y) => Label((3 * x) + 1, (3 * y) + 1) == label ? 1 : -1), image);
        var blurred = Array.ConvertAll(image, value => (value / 10) - 0.5f);
        Assert.Equal(
            Decode(ImagePng.Draw(10, 6, channels, 8, (c, x, y) => Value(c, (3 * x) + 1, (3 * y) + 1))).Pixels,
            Decode(ResultFile.EncodePng(Pixels.FromValues(blurred, _size, format))).Pixels
        );

        static int Label(int x, int y) => ((x / 2) + (y / 5)) % 3;
        int Value(int channel, int x, int y) =>
            channels == 3 ? (values[Label(x, y)] >> (16 - (8 * channel))) & 0xFF : values[Label(x, y)];
    }

    [Fact]
    public void Unknown_labels_and_channels_that_do_not_fit_are_named()
    {
        _tree.Add("a/0.png", ImagePng.Draw(10, 6, 1, 8, (_, _, _) => 7));
        _tree.Add("a/1.png", ImagePng.Draw(10, 6, 1, 8, (_, x, _) => x == 3 ? 9 : 0));
        Assert.Mentions(
            Assert.Single(FolderReport.Create(Request(3) with { Format = _labels }).Skipped),
            "a/1.png",
            "9"
        );
        Assert.Mentions(Refuse(Request(1) with { Format = _labels }), "model.channels: 3");
        Assert.Mentions(Refuse(Request(5)), "model.channels", "5", "Dataset");
        Assert.Mentions(Refuse(Request(4)), "a/0.png", "1 channel", "4");

        static string Refuse(DatasetRequest request) =>
            Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request)).Message;
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void Input_and_target_have_their_own_formats(bool isReversed, bool isSideBySide)
    {
        if (isSideBySide)
        {
            _tree.Add("train/0.png", ImagePng.Draw(20, 6, 1, 8, (_, x, _) => x < 10 ? x % 2 * 7 : 90 + x));
        }
        else
        {
            _tree.Add(isReversed ? "B/0.png" : "A/0.png", ImagePng.Draw(10, 6, 1, 8, (_, x, _) => x % 2 * 7));
            _tree.Add(isReversed ? "A/0.png" : "B/0.png", ImagePng.Draw(10, 6, 1, 8, (_, x, _) => 100 + x));
        }

        ImagePatterns patterns = isReversed
            ? new(Input: "B/*", Target: "A/*")
            : new(InputHalf: isSideBySide ? "left" : null);
        var pairs = (ImagePairs)DatasetCatalog.Open(Pairs(_size) with { Patterns = patterns, Flip = true });
        var input = new float[pairs.InputLength];
        var target = new float[pairs.ImageLength];
        pairs.CopyPair(0, new(0, 0, Flip: true), input, target);
        Assert.Equal(Draw(3, (label, x, _) => (9 - x) % 2 == label ? 1 : -1), input);
        Assert.Equal(Draw(1, (_, x, _) => (float)(((109 - x) / 127.5) - 1)), target);
        Assert.Equal((null, _labels), (pairs.Preparation!.Format, pairs.Preparation.InputFormat));
    }

    [Fact]
    public void A_rectangle_is_the_largest_middle_part_with_its_proportions()
    {
        _tree.Add("a/0.png", 1, 30, 6, grey: true);
        var request = Request(1) with { Crop = true };
        Assert.Equal(Draw(1, (_, x, y) => Photo(1, x + 10, y)), Read(request));
        Assert.Equal(2 / 3.0, FolderReport.Create(request).Unseen, 1e-9);
    }

    [Fact]
    public void Patches_keep_the_scale_and_a_small_image_is_mirrored_to_fill_one()
    {
        _tree.Add("a/0.png", 1, 50, 30, grey: true).Add("a/1.png", 2, 4, 20, grey: true);
        var request = Request(1) with { HasPatches = true };
        Assert.Equal(Draw(1, (_, x, y) => Photo(1, x + 40, y + 12)), Read(request, 0, new(0.999f, 0.5f, false)));
        int[] columns = [0, 1, 2, 3, 3, 2, 1, 0, 0, 1];
        Assert.Equal(Draw(1, (_, x, y) => Photo(2, columns[x], y)), Read(request, 1, new(0.999f, 0, false)));
        Assert.Equal(1, FolderReport.Create(request).Small);
    }

    [Fact]
    public void An_upload_has_the_images_for_the_format_that_a_checkpoint_records()
    {
        _tree.Add("a/0.png", ImagePng.Draw(20, 9, 4, 8, (channel, x, y) => channel + x + y));
        var request = Request(4) with { HasPatches = true, Crop = false };
        var (list, packs) = UploadedImages.Prepare([request]);
        var (sha256, pack) = Assert.Single(packs);
        _tree.Add("sent/list.images", list).Add($"sent/{sha256}.pack", File.ReadAllBytes(pack));
        var sent = request with { Path = _tree.File("sent/list.images") };
        Assert.Equal(Read(request), Read(sent with { Format = DatasetCatalog.Open(sent).Preparation!.Format }));
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Patches_of_label_maps_give_one_hash_for_one_and_three_workers()
    {
        for (var i = 0; i < 7; i++)
        {
            var seed = i;
            var width = 20 + (5 * i);
            var height = 60 - (3 * i);
            _tree.Add($"A/{i}.png", ImagePng.Draw(width, height, 1, 8, (_, x, y) => (x + y + seed) / 9 % 2 * 7));
            _tree.Add($"B/{i}.png", ImagePng.Draw(width + (i / 6), height, 1, 8, (_, x, y) => ((x * y) + seed) % 256));
        }

        var size = new ImageSize(24, 28);
        var data = DatasetCatalog.Open(Pairs(size) with { HasPatches = true, Flip = true });
        Assert.Mentions(Assert.Single(data.Skipped), "A/6.png", "50 x 42", "51 x 42");
        var config = PairedTrials.Config().With(NetworkArchitecture.Pix2Pix).With(Terms.None);
        config = config with
        {
            Model = config.Model with { ImageSize = size, Channels = 1, InputChannels = 3, Width = 2 },
            BatchSize = 3,
            DataShards = 3,
            Steps = 3,
        };
        Assert.Equal(Train(workers: 1), Train(workers: 3));

        string Train(int workers)
        {
            using var folder = new TrainingFolder { Data = data };
            folder.Run(config, workers);
            Assert.Equal(data.Preparation, folder.Written[^1].Manifest.Preparation);
            return folder.StateHash;
        }
    }

    private static PngImage Decode(byte[] file) => PngReader.Decode(file, TestContext.Current.CancellationToken);

    private static float Photo(int seed, int x, int y) => (float)((ImageTree.Level(seed, 0, x, y) / 127.5) - 1);

    private static float[] Draw(int channels, Func<int, int, int, float> value) =>
        [.. Enumerable.Range(0, channels * _size.Pixels).Select(i => value(i / _size.Pixels, i % 10, i / 10 % 6))];

    private static float[] Read(DatasetRequest request, int index = 0, Augmentation augmentation = default)
    {
        var images = (LabelledImages)DatasetCatalog.Open(request);
        var image = new float[images.ImageLength];
        images.CopyImage(index, augmentation, image);
        return image;
    }

    private DatasetRequest Request(int channels) =>
        _tree.Request(DatasetKind.LabelledImages, 1, channels: channels) with
        {
            ImageSize = _size,
        };

    private DatasetRequest Pairs(ImageSize size) =>
        Request(1) with
        {
            Kind = DatasetKind.ImagePairs,
            ImageSize = size,
            InputChannels = 3,
            InputFormat = _labels,
        };
}
