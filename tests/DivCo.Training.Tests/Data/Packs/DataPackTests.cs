using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Tests.Data.Folders;

namespace DivCo.Training.Tests.Data.Packs;

/// <summary>Packs that a sweep names as its data. The tests write them by the rules of docs/pack-format.md.</summary>
public sealed class DataPackTests : IDisposable
{
    private const string Classes =
        """{"kind": "classes", "names": ["a", "b"], "parts": [{"channels": 1, "type": "uint8"}]}""";
    private const int Size = 4;

    private readonly TemporaryFolder _folder = new();

    private DatasetRequest Request => new("image-folder", Split.Train, Size, 1, null) { Path = _folder.Path };

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void A_pack_of_the_cache_is_data_without_its_files()
    {
        using var tree = new ImageTree().Add("train/1.png", 1, 12, 6).Add("train/2.png", 2, 12, 6);
        var request = tree.Request(DatasetKind.ImagePairs, Size) with
        {
            LoadSize = 6,
            IsReversed = true,
            Cache = _folder.Path,
        };
        var expected = Read((ImagePairs)DatasetCatalog.Open(request));
        var pack = Assert.Single(Directory.GetFiles(_folder.File("packs"), "*.pack"));
        Directory.Delete(tree.File("train"), recursive: true);

        Assert.Equal(expected, Read((ImagePairs)DatasetCatalog.Open(request with { Path = pack })));
        var forward = DatasetCatalog.Open(request with { Path = pack, IsReversed = false });
        Assert.Equal(Path.GetFileNameWithoutExtension(pack), forward.Sha256);
        Assert.NotEqual(forward.Sha256, DatasetCatalog.Open(request with { Path = pack }).Sha256);
        Assert.True(Refusal(request with { Path = pack, Split = Split.Test }).IsWithoutTestImages);

        static float[] Read(ImagePairs pairs)
        {
            var both = new float[2 * pairs.ImageLength];
            pairs.CopyPair(1, new(0, 0.9f, false), both.AsSpan(..pairs.ImageLength), both.AsSpan(pairs.ImageLength));
            return both;
        }
    }

    [Fact]
    public void A_folder_has_a_pack_for_each_split_with_the_same_names()
    {
        var sha256 = Write("train.pack", Classes, (Size, 0), (Size, 1), (Size, 1));
        Write("test.pack", Classes, (Size, 1));
        File.WriteAllText(_folder.File("unread.png"), "");
        var (images, report) = FolderReport.Open(Request);
        Assert.Equal((1, 1), (report.HeldBack, Assert.Single(report.LeftOut).Count));
        Assert.Equal(sha256, images.Sha256);
        Assert.Equal([new("a", 1), new("b", 2)], report.Folders);
        Assert.Equal(1, ((LabelledImages)DatasetCatalog.Open(Request with { Split = Split.Test })).Label(0));

        Write("test.pack", Classes.Replace("\"a\"", "\"c\""), (Size, 1));
        Assert.Mentions(Refusal(Request with { Split = Split.Test }).Message, "test.pack", "names");
    }

    [Theory]
    [InlineData("\"uint8\"", "\"uint32\"", "type")]
    [InlineData("\"uint8\"", "\"uint8\", \"range\": [9, 9]", "range")]
    [InlineData("\"uint8\"", "\"uint8\", \"labels\": [\"sky\"]", "labels")]
    [InlineData("\"uint8\"", "\"uint8\", \"labels\": [\"sky\", null]", "labels")]
    [InlineData("\"names\"", "\"attributes\": [\"age\"], \"names\"", "attributes")]
    [InlineData("\"names\"", "\"newer\": 1, \"names\"", "newer")]
    [InlineData("1,", "257,", "257 channels")]
    [InlineData("\"a\"", "\"b\"", "once")]
    [InlineData("\"a\"", "\"\\u001b[2J\"", "control characters")]
    [InlineData("\"a\"", "\"\"", "255")]
    [InlineData("\"a\"", "null", "$.names")]
    [InlineData("\"a\", ", "", "row 1")]
    [InlineData("\"b\"", "\"b\", \"c\"", "each of its names")]
    [InlineData("classes", "pairs", "parts")]
    [InlineData("classes", "domains", "unpaired")]
    [InlineData("classes", "videos", "kind")]
    [InlineData("[{", "[null, {", "parts")]
    [InlineData(Classes, "null", "description")]
    public void A_description_that_is_invalid_or_not_supported_is_refused_by_name(string text, string by, string named)
    {
        Write("train.pack", Classes.Replace(text, by), (Size, 0), (Size, 1));
        Assert.Mentions(Refusal(Request).Message, _folder.File("train.pack"), named);
    }

    [Fact]
    public void Channels_and_labels_that_do_not_fit_are_refused_with_the_fix()
    {
        Write("train.pack", Classes, (Size, 0), (Size, 1));
        Assert.Mentions(Refusal(Request with { Channels = 3 }).Message, "model.channels: 1");
        var labels = Request with { Channels = 2, Format = new(1, "uint8", Labels: ["0", "1"]) };
        Assert.Mentions(Refusal(labels).Message, "dataset.label_map");

        // The second sample is white, which is label 255.
        Write(
            "train.pack",
            Classes.Replace("\"uint8\"", "\"uint8\", \"labels\": [\"0\", \"1\"]"),
            (Size, 0),
            (Size, 1)
        );
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => FolderReport.Open(labels, withPixels: true)).Message,
            "sample 1"
        );
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Images_of_other_sizes_are_prepared_like_their_files(bool hasPatches)
    {
        using var tree = new ImageTree().Add("1.png", 1, 12, 6).Add("2.png", 2, 3, 9);
        var request = tree.Request(DatasetKind.LabelledImages, Size) with { HasPatches = true, Cache = _folder.Path };
        DatasetCatalog.Open(request);
        var pack = Assert.Single(Directory.GetFiles(_folder.File("packs"), "*.pack"));
        request = request with { HasPatches = hasPatches, LoadSize = hasPatches ? Size : 5 };
        Assert.Equal(Read(request), Read(request with { Path = pack }));

        static float[] Read(DatasetRequest request)
        {
            var images = (LabelledImages)DatasetCatalog.Open(request);
            var both = new float[2 * images.ImageLength];
            images.CopyImage(0, both.AsSpan(..images.ImageLength));
            images.CopyImage(1, both.AsSpan(images.ImageLength));
            return both;
        }
    }

    [Fact]
    public void Every_changed_byte_and_every_shorter_file_is_an_error()
    {
        Write("train.pack", Classes, (Size, 0), (Size, 1));
        var whole = File.ReadAllBytes(_folder.File("train.pack"));
        for (var i = 0; i < whole.Length; i++)
        {
            AssertRefused([.. whole[..i], (byte)(whole[i] ^ 0x80), .. whole[(i + 1)..]]);
            AssertRefused(whole[..i]);
        }

        AssertRefused([0, .. whole]);

        void AssertRefused(byte[] bytes)
        {
            File.Delete(_folder.File("train.pack"));
            File.WriteAllBytes(_folder.File("train.pack"), bytes);
            Assert.Throws<DatasetException>(() =>
            {
                var images = (LabelledImages)ImageFolder.Find(Request).Open().ToDataset();
                images.CopyImage(0, new float[Size * Size]);
                images.CopyImage(1, new float[Size * Size]);
            });
        }
    }

    /// <summary>The samples before the last one are a hole in the file, which takes no disk space.</summary>
    [Fact]
    public void A_sample_beyond_four_gibibytes_is_read()
    {
        const int Side = 1024;
        Write("train.pack", Classes, [.. Enumerable.Range(0, 4100).Select(i => (Side, i % 2))]);
        var images = (LabelledImages)DatasetCatalog.Open(Request with { ImageSize = Side });
        var image = new float[Side * Side];
        images.CopyImage(4099, image);
        Assert.Equal((1f, 1f), (image.Min(), image.Max()));
    }

    private static DatasetException Refusal(DatasetRequest request) =>
        Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request));

    /// <summary>Writes grey samples, of which the last is white and all others are black. Returns the pack's identity.</summary>
    private string Write(string name, string description, params (int Side, int Label)[] samples)
    {
        File.Delete(_folder.File(name));
        using var file = new BinaryWriter(File.Create(_folder.File(name)));
        using var index = new BinaryWriter(new MemoryStream());
        var offset = 0L;
        var last = Enumerable.Repeat(byte.MaxValue, samples[^1].Side * samples[^1].Side).ToArray();
        var black = new byte[samples[0].Side * samples[0].Side];
        var hashes = Array.ConvertAll([black, last], pixels =>
            (byte[])[.. Crc32.Hash(pixels), .. SHA256.HashData(pixels)]
        );
        foreach (var (i, (side, label)) in samples.Index())
        {
            index.Write(offset);
            Array.ForEach([side, side, label], index.Write);
            index.Write(hashes[i == samples.Length - 1 ? 1 : 0]);
            offset += side * side;
        }

        index.Write(Encoding.UTF8.GetBytes(description));
        var bytes = ((MemoryStream)index.BaseStream).ToArray();
        file.BaseStream.Position = offset - last.Length;
        file.Write([.. last, .. bytes]);
        file.Write((long)samples.Length);
        file.Write((long)description.Length);
        file.Write([.. SHA256.HashData(bytes), .. "DIVCOPK1"u8]);
        return Convert.ToHexStringLower(SHA256.HashData(bytes));
    }
}
