using System.Text.Json;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using Sdcb.SimdCodecs.Png;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Cli.Tests;

/// <summary>What init, validate and generate do with images that aren't square photos.</summary>
public sealed class OwnImagesTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("scans", "", "16 bits", "1000", "1048", "dataset.range")]
    [InlineData("scans", ", range: [0, 65535]", "0.1%", "1000", "1048", "dataset.range")]
    [InlineData("scans", ", range: [1040, 2000]", "outside", "1040", "dataset.range")]
    [InlineData("labels", "", "label maps", "dataset.label_map: [0, 1, 7]", "model.channels: 3")]
    [InlineData("bands", "", "transparency", "model.channels: 4")]
    [InlineData("photos", ", crop: center", "44%", "dataset.crop")]
    public async Task Validate_warns_if_most_of_the_information_is_lost(
        string kind,
        string fields,
        params string[] named
    )
    {
        Draw("images", kind);
        var report = await Validate($"dataset: {{name: image-folder, path: images{fields}}}");
        Assert.Mentions(Assert.Single(Texts(report, "warnings")), named);
    }

    [Fact]
    public async Task Validate_lists_the_defaults_that_change_pairs()
    {
        Draw("images/A", "photos");
        Draw("images/B", "photos");
        var report = await Validate(
            "task: paired, dataset: {name: image-folder, path: images}, model: {image_size: [32, 64]}"
        );
        Assert.Empty(Texts(report, "warnings"));
        Assert.Mentions(
            string.Join('\n', Texts(report, "changes")),
            "72 x 36",
            "64 x 32",
            "dataset.load_size: [32, 64]",
            "dataset.flip: false",
            "dataset.direction",
            "0 to 255"
        );
    }

    [Fact]
    public async Task Init_proposes_the_shape_the_labels_and_the_range_of_all_images()
    {
        Draw("images/B", "scans", count: 30);
        Draw("images/A", "labels", count: 30);
        File.WriteAllBytes(At("images/B/9.png"), ImagePng.Draw(32, 18, 1, 16, (_, x, _) => 990 + (3 * x))); // the last one, which no sample has
        var (trial, report) = await Init("images");
        Assert.Empty(Texts(report, "warnings"));
        Assert.Equal(
            (new ImageSize(32, 56), 3, 1),
            (ImageSize.Of(trial.Model.ImageSize), trial.Model.InputChannels, trial.Model.Channels)
        );
        Assert.Equal((List(0, 1, 7), List(990, 1083)), (trial.Dataset.InputLabelMap, trial.Dataset.Range));
        Assert.Equal(
            ("none", true, false, trial.Model.ImageSize),
            (trial.Dataset.Crop, trial.Dataset.HasFlip, trial.Dataset.Flip, trial.Dataset.LoadSize)
        );

        (trial, _) = await Init("images", "--crop", "random");
        Assert.Equal(("random", null), (trial.Dataset.Crop, trial.Dataset.LoadSize));
    }

    [Theory]
    [InlineData(0, "AtoB")]
    [InlineData(1, "BtoA")]
    public async Task Init_takes_the_smoother_half_for_the_input(int half, string direction)
    {
        Directory.CreateDirectory(At("images"));
        foreach (var i in Enumerable.Range(0, 12))
        {
            var png = ImagePng.Draw(64, 32, 1, 8, (_, x, y) =>
                x / 32 == half ? 100 * (y / 16) : ((37 * x) + y + i) % 256
            );
            File.WriteAllBytes(At($"images/{i}.png"), png);
        }

        var (trial, _) = await Init("images");
        Assert.Equal((direction, List(0, 100)), (trial.Dataset.Direction, trial.Dataset.InputLabelMap));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Init_measures_a_step_if_it_gets_a_time()
    {
        Draw("images", "photos");
        var (trial, _) = await Init("images", "--hours", "0.001");
        Assert.Equal(trial.Checkpoint.Every, trial.Steps); // a few seconds have time for one checkpoint
    }

    [Fact]
    public async Task Init_takes_the_channels_of_a_pack_and_validate_refuses_a_damaged_pixel()
    {
        var pack = WritePack("bands", channels: 4);
        var (trial, _) = await Init("images.pack");
        Assert.Equal(
            (pack, 4, new ImageSize(32, 56)),
            (trial.Dataset.Path, trial.Model.Channels, ImageSize.Of(trial.Model.ImageSize))
        );

        var bytes = File.ReadAllBytes(pack);
        bytes[(11 * 4 * 32 * 18) + 5] ^= 1;
        File.WriteAllBytes(pack, bytes);
        var call = await Divco.RunAsync("validate", At("sweep.yaml"));
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, pack, "sample 11");
    }

    [Fact]
    public async Task Generate_reads_files_and_packs_as_in_training_and_writes_the_units_of_the_targets()
    {
        var checkpoint = new UntrainedCheckpoint("paired")
        {
            Model = new()
            {
                Width = 2,
                Channels = 1,
                InputChannels = 3,
            },
            Dataset = new()
            {
                InputLabelMap = List(0, 1, 7),
                Range = List(1000, 3000),
                Crop = "random",
            },
        }.Write(At("model"));
        var pack = WritePack("labels", channels: 1);
        var ofFiles = await Divco.RunAsync(
            "generate",
            checkpoint,
            "--input",
            At("images/1.png"),
            "--output-dir",
            At("files")
        );
        var ofPack = await Divco.RunAsync("generate", checkpoint, "--input", pack, "--output-dir", At("packed"));
        Assert.Equal((0, "", 0), (ofFiles.Code, ofFiles.Error, ofPack.Code));

        Assert.Equal(File.ReadAllBytes(At("files/1.png")), File.ReadAllBytes(At("packed/0001.png")));
        var result = PngReader.Decode(File.ReadAllBytes(At("files/1.png")), TestContext.Current.CancellationToken);
        Assert.Equal((32, 18, 16, 1), (result.Width, result.Height, result.BitDepth, result.SamplesPerPixel));
        Assert.All(result.AsUInt16Samples().ToArray(), value => Assert.InRange(value, 1000, 3000));
    }

    [Theory]
    [InlineData("range: [5, 5]", "trial.dataset.range")]
    [InlineData("range: 5", "trial.dataset.range")]
    [InlineData("range: [0, 1e39]", "trial.dataset.range")]
    [InlineData("label_map: [0, 0]", "trial.dataset.label_map")]
    [InlineData("label_map: [0, 65536]", "trial.dataset.label_map")]
    [InlineData("label_map: [0, \"#ff0000\"]", "trial.dataset.label_map")]
    [InlineData("label_map: [0, 1], range: [0, 1]", "trial.dataset.range")]
    [InlineData("input_range: [0, 1]", "trial.dataset.input_range")]
    [InlineData("crop: random, load_size: 64", "trial.dataset.load_size")]
    public void Settings_that_make_no_sense_are_refused(string fields, string field)
    {
        var file = SweepFile.Parse("f", Sweep($"dataset: {{name: image-folder, path: /images, {fields}}}"));
        Assert.EndsWith(field, Assert.Single(file.Errors).Field, StringComparison.Ordinal);
    }

    private static string Sweep(string trial) =>
        $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: x}}\nspec: {{trial: {{batch_size: 2, {trial}}}}}";

    private static Value List(params double[] numbers) => Value.ForList([.. numbers.Select(Value.ForNumber)]);

    private static List<string> Texts(JsonElement report, string name) =>
        [.. report.GetProperty(name).EnumerateArray().Select(text => text.GetString()!)];

    private static async Task<JsonElement> Run(params string[] arguments)
    {
        var call = await Divco.RunAsync([.. arguments, "-o", "json"]);
        Assert.True(call.Code == 0, call.Out + call.Error);
        return JsonSerializer.Deserialize<JsonElement>(call.LastLine).GetProperty("data")[0];
    }

    private Task<JsonElement> Validate(string trial)
    {
        File.WriteAllText(At("sweep.yaml"), Sweep(trial));
        return Run("validate", At("sweep.yaml"));
    }

    private async Task<(TrialSpec Trial, JsonElement Report)> Init(string path, params string[] options)
    {
        File.Delete(At("sweep.yaml"));
        var report = await Run(["init", At(path), "--file", At("sweep.yaml"), .. options]);
        return (SweepFile.Read(At("sweep.yaml")).Spec.Trial, report);
    }

    /// <summary>Draws images, and returns a copy of their pack in the cache.</summary>
    private string WritePack(string kind, int channels)
    {
        Draw("images", kind);
        DatasetCatalog.Open(
            new("image-folder", Split.Train, new(18, 32), channels, null) { Path = At("images"), Cache = _folder }
        );
        File.Copy(Directory.GetFiles(At("packs"), "*.pack").Single(), At("images.pack"));
        return At("images.pack");
    }

    private void Draw(string folder, string kind, int count = 12)
    {
        Directory.CreateDirectory(At(folder));
        int[] labels = [0, 1, 7];
        foreach (var i in Enumerable.Range(0, count))
        {
            var png = kind switch
            {
                "scans" => ImagePng.Draw(32, 18, 1, 16, (_, x, y) => 1000 + x + y),
                "labels" => ImagePng.Draw(32, 18, 1, 8, (_, x, y) => labels[((x / 16) + ((y + i) / 5)) % 3]),
                "bands" => ImagePng.Draw(32, 18, 4, 8, (channel, x, y) => (20 * channel) + (5 * x) + y + i + 1),
                _ => ImagePng.Draw(32, 18, 3, 8, (channel, x, y) => (20 * channel) + (5 * x) + y + i),
            };
            File.WriteAllBytes(At($"{folder}/{i}.png"), png);
        }
    }

    private string At(string name) => Path.Combine(_folder, name);
}
