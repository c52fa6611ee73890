using System.IO.Hashing;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data.Packs;

/// <summary>Packs that a client has sent. The tests write them byte by byte, as any client could.</summary>
public sealed class UploadedPackTests : IDisposable
{
    private const string Classes =
        """{"kind": "classes", "names": ["a", "b"], "parts": [{"channels": 1, "type": "uint8"}]}""";
    private const int Size = 4;

    private readonly TemporaryFolder _folder = new();

    private DatasetRequest Request { get; set; }

    public UploadedPackTests() =>
        Request = new("image-folder", Split.Train, Size, 1, null) { Path = _folder.File("sent.images") };

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("\"uint8\"", "\"uint8\", \"labels\": [\"sky\"]", "labels")]
    [InlineData("\"uint8\"", "\"uint8\", \"labels\": [\"sky\", null]", "labels")]
    [InlineData("\"names\"", "\"newer\": 1, \"names\"", "newer")]
    [InlineData("1,", "257,", "257")]
    [InlineData("\"a\"", "null", "$.names")]
    [InlineData("\"a\", ", "", "row 1")]
    [InlineData("classes", "pairs", "parts")]
    [InlineData("classes", "domains", "another task")]
    [InlineData("classes", "videos", "kind")]
    [InlineData("[{", "[null, {", "parts")]
    [InlineData(Classes, "null", "description")]
    public void A_description_that_is_invalid_or_not_supported_is_refused_by_name(string text, string by, string named)
    {
        Write(Classes.Replace(text, by), (Size, 0), (Size, 1));
        Assert.Mentions(Refusal(Request).Message, _folder.Path, named);
    }

    [Fact]
    public void Another_format_and_unknown_labels_are_refused()
    {
        Request = Request with { Channels = 2, Format = new(1, ["0", "1"]) };
        Write(Classes, (Size, 0), (Size, 1));
        Assert.Mentions(Refusal(Request).Message, "labels 0, 1", "1 x uint8");

        // The second sample is white, which is label 255.
        Write(Classes.Replace("\"uint8\"", "\"uint8\", \"labels\": [\"0\", \"1\"]"), (Size, 0), (Size, 1));
        var images = (LabelledImages)ImageFolder.Find(Request).Open().ToDataset();
        var refusal = Assert.Throws<DatasetException>(() => images.CopyImage(1, new float[images.ImageLength]));
        Assert.Mentions(refusal.Message, "sample 1");
    }

    [Fact]
    public void Every_changed_byte_and_every_shorter_file_is_an_error()
    {
        var pack = Write(Classes, (Size, 0), (Size, 1));
        var whole = File.ReadAllBytes(pack);
        for (var i = 0; i < whole.Length; i++)
        {
            AssertRefused([.. whole[..i], (byte)(whole[i] ^ 0x80), .. whole[(i + 1)..]]);
            AssertRefused(whole[..i]);
        }

        AssertRefused([0, .. whole]);

        void AssertRefused(byte[] bytes)
        {
            File.Delete(pack);
            File.WriteAllBytes(pack, bytes);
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
        Request = Request with { ImageSize = Side };
        Write(Classes, [.. Enumerable.Range(0, 4100).Select(i => (Side, i % 2))]);
        var images = (LabelledImages)DatasetCatalog.Open(Request);
        var image = new float[Side * Side];
        images.CopyImage(4099, image);
        Assert.Equal((1f, 1f), (image.Min(), image.Max()));
    }

    private static DatasetException Refusal(DatasetRequest request) =>
        Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request));

    /// <summary>Writes grey samples, of which the last is white and all others are black. Lists the pack, and returns its path.</summary>
    private string Write(string description, params (int Side, int Label)[] samples)
    {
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
        var sha256 = Convert.ToHexStringLower(SHA256.HashData(bytes));
        var key = JsonSerializer.Serialize(PackKey.For(Request));
        File.WriteAllText(
            Request.Path!,
            $$$"""{ {{{key}}}: {"pack": "{{{sha256}}}", "sha256": "{{{sha256}}}", "crop": false, "skipped": []}}"""
        );
        var path = _folder.File($"{sha256}.pack");
        File.Delete(path);
        using var file = new BinaryWriter(File.Create(path));
        file.BaseStream.Position = offset - last.Length;
        file.Write([.. last, .. bytes]);
        file.Write((long)samples.Length);
        file.Write((long)description.Length);
        file.Write([.. SHA256.HashData(bytes), .. "DIVCOPK1"u8]);
        return path;
    }
}
