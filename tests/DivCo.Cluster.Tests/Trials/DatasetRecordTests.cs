using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Tests of how a sweep recognizes and finds its images.</summary>
public sealed class DatasetRecordTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData(Split.Train, "train")]
    [InlineData(Split.Test, "test")]
    public void After_the_first_worker_has_read_the_images_others_are_refused_for_any_trial(Split split, string part)
    {
        var images = Draw("project/images", shade: 0);
        var record = Record("project");
        var config = Config(images);
        Parallel.For(0, 16, _ => record.Open(config, split));
        var first = record.Open(config, split).Sha256;
        Assert.Equal(2, Directory.GetFiles(At("project/results/x/datasets")).Length); // of the files, and of the pixels

        DrawImage($"{images}/{part}/a/0.png", shade: 0.5f);
        var larger = config with
        {
            Model = config.Model with { ImageSize = 64 },
            Dataset = config.Dataset with { LoadSize = 64 },
        };
        Assert.Contains(
            first,
            Assert.Throws<DatasetException>(() => record.Open(larger, split)).Message,
            StringComparison.Ordinal
        );
        Assert.Throws<DatasetException>(() =>
            record.Check(DatasetRequest.For(config, Split.Train, null), knownAs: null)
        );
    }

    [Fact]
    public void A_sweep_keeps_the_reader_that_it_began_with()
    {
        var images = Draw("project/images", shade: 0);
        var first = Record("project").Open(Config(images), Split.Train).Sha256;
        foreach (var file in Directory.GetFiles(At("project/results/x/datasets")))
        {
            File.WriteAllText(file, Regex.Replace(File.ReadAllText(file), @",\s*""[Rr]eader"": ?\d+", ""));
        }

        File.Copy($"{images}/train/a/0.png", $"{images}/train/a/unread.jfif");
        Assert.Equal(first, Record("project").Open(Config(images), Split.Train).Sha256);
        Record("project").Check(DatasetRequest.For(Config(images), Split.Train, null), knownAs: null);
        Assert.NotEqual(first, Record("new").Open(Config(images), Split.Train).Sha256);
    }

    [Fact]
    public void A_moved_project_finds_its_images_even_if_other_ones_take_their_old_place()
    {
        var images = Draw("project/images", shade: 0);
        Places("project").Save(Spec(images));
        var first = Record("project").Open(Config(images), Split.Train).Sha256;

        Directory.Move(At("project"), At("moved"));
        Assert.Equal(first, Record("moved").Open(Config(images), Split.Train).Sha256);
        Draw("project/images", shade: 0.5f);
        Assert.Equal(first, Record("moved").Open(Config(images), Split.Train).Sha256);
    }

    [Fact]
    public void A_new_path_must_have_the_same_images_even_if_the_old_one_still_has_them()
    {
        var images = Draw("project/images", shade: 0);
        Places("project").Save(Spec(images));
        Record("project").Open(Config(images), Split.Train);

        var same = Draw("same", shade: 0);
        var other = Draw("other", shade: 0.5f);
        Assert.Equal(Spec(images), Places("project").WithKnownPaths(Spec(same)));
        Record("project").Check(DatasetRequest.For(Config(same), Split.Train, null), knownAs: images);
        Assert.Throws<DatasetException>(() =>
            Record("project").Check(DatasetRequest.For(Config(other), Split.Train, null), knownAs: images)
        );
    }

    [Fact]
    public void Of_searched_folders_only_missing_ones_count_as_moved()
    {
        var cats = Draw("old/cats", shade: 0);
        var dogs = Draw("old/dogs", shade: 0.5f);
        Places("project").Save(Spec(cats, dogs));
        var given = Spec(At("new/birds"), At("new/dogs"), At("new/cats"));
        Assert.Empty(Places("project").FindMoved(given));

        Directory.Move(At("old"), At("new"));
        Assert.Equal(Spec(At("new/birds"), dogs, cats), Places("project").WithKnownPaths(given));
        Places("project").Save(given);
        Assert.Equal([At("new/dogs")], Places("project").List(dogs, dataRoot: null));
    }

    [Fact]
    public void An_upload_that_claims_to_have_the_sweeps_images_must_have_their_pixels()
    {
        var config = Config(Draw("project/images", shade: 0));
        Places("project").Save(Spec(config.Dataset.Path!));
        var own = Record("project").Open(config, Split.Train);

        var other = DatasetRequest.For(Config(Draw("other", shade: 0.5f)), Split.Train, null);
        var (list, packs) = UploadedImages.Prepare([other]);
        var claim = Encoding
            .UTF8.GetString(list)
            .Replace(DatasetCatalog.Open(other).Sha256, own.Sha256, StringComparison.Ordinal);
        var sha256 = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(claim)));
        var uploads = Directory.CreateDirectory(At("project/results/.uploads")).FullName;
        File.WriteAllText($"{uploads}/{sha256}.images", claim);
        packs.ToList().ForEach(pack => File.Copy(pack.Value, $"{uploads}/{pack.Key}.pack"));

        var forged = $"images@sha256:{sha256}";
        var refusal = Assert.Throws<DatasetException>(() =>
            Record("project").Check(other with { Path = forged }, knownAs: config.Dataset.Path)
        );
        Assert.Mentions(refusal.Message, forged, own.PixelsSha256);

        // If the check at the submission took too long, the trials find out.
        Places("project").Save(Spec(forged));
        Assert.Equal(own.PixelsSha256, Record("project").Open(config, Split.Train).PixelsSha256);
        Directory.Delete(config.Dataset.Path!, recursive: true);
        Assert.Throws<DatasetException>(() => Record("project").Open(config, Split.Train));
    }

    [Theory]
    [InlineData("project/images/a", 32, true)]
    [InlineData("project/images/a", 16, true)]
    [InlineData("project/images/val/a", 32, false)]
    [InlineData("other/images/a", 32, false)]
    public void A_folder_that_has_grown_gives_no_validation_images_that_the_weights_have_seen(
        string added,
        int size,
        bool isRefused
    )
    {
        DrawMany("project/images/a", first: 0, count: 80);
        Assert.Null(
            Record("project").OpenHeldOut(TrainingConfig.Parse(SweepDefaults.Resolve(Complete("project", 32), [])))
        );

        DrawMany(added, first: 80, count: 120);
        var earlier = new SweepFolder(At("project/results/x"));
        var refusal = Xunit.Record.Exception(() =>
            Record("child").CheckAll(Complete(added.Split('/')[0], size), earlier)
        );
        Assert.Equal(isRefused, refusal is not null);
        Assert.Equal(
            isRefused,
            refusal is DatasetException && refusal.Message.Contains("start_from: x", StringComparison.Ordinal)
        );

        SweepSpec Complete(string project, int imageSize)
        {
            var trial = new TrialSpec
            {
                Dataset = new() { Name = "image-folder", Path = At($"{project}/images") },
                Model = new() { ImageSize = Value.ForNumber(imageSize) },
            };
            var given = new SweepSpec
            {
                Name = "x",
                Trial = trial,
                Limits = new() { MaxTrials = 1 },
            };
            return ResolvedSpec.Of(OpenFields.FillNew(given, source: null)).Complete;
        }

        void DrawMany(string folder, int first, int count)
        {
            foreach (var number in Enumerable.Range(first, count))
            {
                DrawImage(At($"{folder}/{number}.png"), shade: (number - 100) / 110f);
            }
        }
    }

    [Fact]
    public void A_damaged_record_is_named()
    {
        var config = Config(Draw("project/images", shade: 0));
        Record("project").Open(config, Split.Train);
        var file = Directory.GetFiles(At("project/results/x/datasets"))[0];
        File.WriteAllText(file, "{}");
        var refusal = Assert.Throws<DatasetException>(() => Record("project").Open(config, Split.Train));
        Assert.Contains(file, refusal.Message, StringComparison.Ordinal);
    }

    private static SweepSpec Spec(params string[] paths)
    {
        var spec = new SweepSpec
        {
            Name = "x",
            Trial = new TrialSpec { Dataset = new DatasetSpec { Name = "image-folder" } },
        };
        if (paths is [var only])
        {
            spec.Trial.Dataset.Path = only;
        }
        else
        {
            spec.Parameters["dataset.path"] = new ParameterSpec { Values = { paths.Select(Value.ForString) } };
        }

        return ResolvedSpec.Of(spec).Complete;
    }

    private static TrainingConfig Config(string path) => TrainingConfig.Parse(SweepDefaults.Resolve(Spec(path), []));

    private static void DrawImage(string path, float shade)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllBytes(path, ImagePng.Encode(Enumerable.Repeat(shade, 64).ToArray(), 1, 8));
    }

    private string Draw(string folder, float shade)
    {
        DrawImage(At($"{folder}/train/a/0.png"), shade);
        DrawImage(At($"{folder}/test/a/0.png"), shade);
        return At(folder);
    }

    private string At(string path) => Path.Combine(_folder.Path, path);

    private DatasetRecord Record(string project) => new(new(At($"{project}/results/x")), dataRoot: null);

    private DatasetPlaces Places(string project) => new(new(At($"{project}/results/x")));
}
