using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Cli.Tests;

/// <summary>Tests that the content of a stored file counts, not its name, its time or what its sender claims.</summary>
public sealed class StoredFileTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private ResultsLayout Results => new(_folder.Path);

    private DatasetRequest Request =>
        new("image-folder", Split.Train, 8, 3, DataRoot: null) { Cache = Path.Combine(Results.Root, "cache") };

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Damaged_or_missing_weights_never_reach_a_child()
    {
        var path = StoreWeights();
        Invert(path, 5000);
        Assert.Mentions(Assert.Throws<StoredFileException>(Open).Message, path, "submit");
        File.Delete(path);
        Assert.Throws<StoredFileException>(Open);

        void Open() =>
            new ChildFeatures(FeatureUse.Distribution, new("a.safetensors", path), new(1, 32, true), new("")).Dispose();
    }

    /// <summary>A trial reads a file again whenever it starts a child.</summary>
    [Fact]
    public void Damage_after_the_first_check_never_gives_other_values()
    {
        var path = StoreWeights();
        var values = ReadValues();
        for (var at = 0; at < values.Length; at += 4999)
        {
            Invert(path, at);
            Assert.Throws<StoredFileException>(ReadValues);
            Invert(path, at);
        }

        Assert.Equal(values, ReadValues());

        byte[] ReadValues()
        {
            using var file = StoredFile.OpenRead(path);
            var bytes = new byte[file.Length];
            file.ReadExactly(bytes);
            return bytes;
        }
    }

    [Fact]
    public void A_damaged_list_and_a_swapped_or_damaged_pack_are_refused()
    {
        var (list, pack) = Upload(shade: 0);
        var intact = File.ReadAllBytes(pack);
        File.Copy(Upload(shade: 0.5f).Pack, pack, overwrite: true);
        AssertRefused(pack);

        File.Delete(pack);
        File.WriteAllBytes(pack, intact);
        Invert(pack, 0);
        AssertRefused(pack);

        // This change leaves a valid list.
        File.WriteAllText(
            list,
            File.ReadAllText(list).Replace("\"crop\":false", "\"crop\":true ", StringComparison.Ordinal)
        );
        AssertRefused(list);

        void AssertRefused(string file)
        {
            var refusal = Assert.Throws<DatasetException>(() =>
                BatchSource.For(FolderReport.Open(Request with { Path = list }).Images).ReadRow(0)
            );
            Assert.Mentions(refusal.Message, file, "submit the sweep file again");
            Assert.False(UploadContent.IsIntact(file));
        }
    }

    [Theory]
    [InlineData("pack")]
    [InlineData("crop")]
    public void A_forged_list_has_the_claimed_identity_but_other_pixels(string changed)
    {
        var (list, _) = Upload(shade: 0);
        var json = JsonNode.Parse(File.ReadAllText(list))!.AsObject();
        var otherPack = Path.GetFileNameWithoutExtension(Upload(shade: 0.5f).Pack);
        foreach (var (_, entry) in json)
        {
            entry![changed] = changed == "pack" ? otherPack : true;
        }

        var folder = DatasetCatalog.Open(Request with { Path = Draw(shade: 0) });
        var honest = DatasetCatalog.Open(Request with { Path = list });
        var forged = DatasetCatalog.Open(
            Request with
            {
                Path = Store(Encoding.UTF8.GetBytes(json.ToJsonString()), ".images"),
            }
        );
        Assert.Equal((folder.Sha256, folder.PixelsSha256), (honest.Sha256, honest.PixelsSha256));
        Assert.Equal(honest.Sha256, forged.Sha256);
        Assert.NotEqual(honest.PixelsSha256, forged.PixelsSha256);
        Assert.NotEqual(FeatureCache.Describe(honest), FeatureCache.Describe(forged));
    }

    /// <summary>If this test fails, running sweeps no longer find their uploads.</summary>
    [Fact]
    public void The_key_and_the_list_of_an_upload_keep_their_spelling()
    {
        const string Plain = "split=train task=class_conditional image_size=8x8 channels=3 input_channels=3";
        var full = new DatasetRequest("image-folder", Split.Test, new ImageSize(32, 64), 2, DataRoot: null)
        {
            Kind = DatasetKind.ImagePairs,
            InputChannels = 1,
            LoadSize = new ImageSize(40, 80),
            Crop = false,
            HasPatches = true,
            Format = new PixelFormat(1, Labels: ["0", "7"]),
            InputFormat = new PixelFormat(4),
            Patterns = new("*", "a/*", "b/*", "right"),
            Validation = 0.1,
            HoldsOut = true,
            SplitVersion = 2,
        };
        Assert.Equal(Plain, PackKey.For(Request with { Path = "/a", Flip = true }));
        Assert.Equal(
            "split=test task=paired image_size=32x64 channels=2 input_channels=1 load_size=40x80 crop=false patches=true "
                + """format=[1,"uint8",null,["0","7"]] input_format=[4,"uint8",null,null] images="*" input="a/*" target="b/*" input_half=right held_out=0.1 hold_out=true split_version=2""",
            PackKey.For(full)
        );
        var entry = JsonNode.Parse(File.ReadAllText(Upload(shade: 0).List))![Plain]!.AsObject();
        Assert.Equal(["pack", "sha256", "crop", "skipped", "row_names"], entry.Select(member => member.Key));

        // Each other property, also a new one, must be in the key. An upload has been read already, and the cache names the reader itself.
        string[] irrelevant = ["Name", "DataRoot", "Path", "Cache", "Flip", "Reader"];
        Assert.All(typeof(DatasetRequest).GetProperties().ExceptBy(irrelevant, one => one.Name), property =>
        {
            var changed = full with { };
            property.SetValue(changed, property.GetValue(Request));
            Assert.NotEqual(PackKey.For(full), PackKey.For(changed));
        });
    }

    /// <summary>Where the modification time is all there is, an image can be replaced without a trace in its <see cref="FileVersion"/>.</summary>
    [Fact]
    public void Without_a_time_of_the_last_change_only_the_content_of_an_image_counts()
    {
        var image = new ImageFile(Path.Combine(Results.Root, "a.png"));
        var first = Stamp("one", lacksChangeTime: true);
        Assert.NotEqual(first, Stamp("two", lacksChangeTime: true));
        Assert.Equal(first, Stamp("one", lacksChangeTime: true));
        Assert.NotEqual(first, Stamp("one", lacksChangeTime: false));

        UInt128 Stamp(string content, bool lacksChangeTime)
        {
            File.WriteAllText(image.Path, content);
            return new FileStamps(_ => lacksChangeTime).Compute(image);
        }
    }

    private static void Invert(string path, int position)
    {
        using var file = File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        var one = new byte[1];
        RandomAccess.Read(file, one, position);
        RandomAccess.Write(file, [(byte)~one[0]], position);
    }

    /// <summary>Stores a file that this process hasn't hashed yet.</summary>
    private string StoreWeights() => Store(RandomNumberGenerator.GetBytes(100_000), ".safetensors");

    private string Store(byte[] bytes, string ending)
    {
        Directory.CreateDirectory(Results.Uploads);
        var path = Results.GetUpload(Convert.ToHexStringLower(SHA256.HashData(bytes)) + ending);
        File.WriteAllBytes(path, bytes);
        return path;
    }

    private (string List, string Pack) Upload(float shade)
    {
        var (list, packs) = UploadedImages.Prepare([Request with { Path = Draw(shade) }]);
        var path = Store(list, ".images");
        var (sha256, pack) = Assert.Single(packs);
        File.Copy(pack, Results.GetUpload($"{sha256}.pack"));
        return (path, Results.GetUpload($"{sha256}.pack"));
    }

    private string Draw(float shade)
    {
        var folder = Directory.CreateDirectory(Path.Combine(Results.Root, $"photos {shade}", "cats"));
        File.WriteAllBytes(
            Path.Combine(folder.FullName, "0.png"),
            ImagePng.Encode([.. Enumerable.Repeat(shade, 3 * 64)], 3, 8)
        );
        return folder.Parent!.FullName;
    }
}
