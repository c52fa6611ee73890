using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cli.Spec;
using DivCo.Formats;
using Sdcb.SimdCodecs.Png;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Cli.Tests;

/// <summary>What init, validate and generate do with images that aren't square photos.</summary>
public sealed class OwnImagesTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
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
        Assert.Mentions(Texts(report, "warnings").First(), named);
    }

    [Fact]
    public async Task Validate_lists_the_defaults_that_change_pairs()
    {
        Draw("images/A", "photos");
        Draw("images/B", "photos");
        var report = await Validate(
            "task: paired, dataset: {name: image-folder, path: images}, model: {image_size: [32, 64]}"
        );
        Assert.Mentions(Assert.Single(Texts(report, "warnings")), "no validation set", "training images");
        Assert.Mentions(
            string.Join('\n', Texts(report, "changes")),
            "72 x 36",
            "64 x 32",
            "dataset.load_size: [32, 64]",
            "dataset.flip: true",
            "0 to 255"
        );
    }

    [Fact]
    public async Task Init_proposes_the_shape_and_the_labels_of_all_images()
    {
        Draw("images/B", "grey", count: 30);
        Draw("images/A", "labels", count: 30);
        File.WriteAllBytes(At("images/A/9.png"), ImagePng.Draw(32, 18, 1, 8, (_, x, _) => x / 16 * 9)); // the last one, which no sample has
        var (trial, report) = await Init("images", "--task", "paired");
        Assert.Mentions(Assert.Single(Texts(report, "warnings")), "no validation set", "training images");
        Assert.Equal(
            (new ImageSize(32, 56), 4, 1),
            (ImageSize.Of(trial.Model.ImageSize), trial.Model.InputChannels, trial.Model.Channels)
        );
        Assert.Equal(List(0, 1, 7, 9), trial.Dataset.InputLabelMap);
        Assert.Equal(
            ("none", false, false, trial.Model.ImageSize),
            (trial.Dataset.Crop, trial.Dataset.HasFlip, trial.Dataset.Flip, trial.Dataset.LoadSize)
        );

        (trial, _) = await Init("images", "--task", "paired", "--crop", "random");
        Assert.Equal(("random", null), (trial.Dataset.Crop, trial.Dataset.LoadSize));
    }

    [Theory]
    [InlineData(0, "left")]
    [InlineData(1, "right")]
    public async Task Init_needs_to_be_told_which_half_is_the_input(int half, string side)
    {
        Directory.CreateDirectory(At("images"));
        foreach (var i in Enumerable.Range(0, 12))
        {
            var png = ImagePng.Draw(64, 32, 1, 8, (_, x, y) =>
                x / 32 == half ? 100 * (y / 16) : ((37 * x) + y + i) % 256
            );
            File.WriteAllBytes(At($"images/{i}.png"), png);
        }

        Assert.Mentions((await Divco.RunAsync("init", At("images"), "--task", "paired")).Error, "--input-half");
        var (trial, _) = await Init("images", "--input-half", side);
        Assert.Equal((side, List(0, 100)), (trial.Dataset.InputHalf, trial.Dataset.InputLabelMap));
    }

    [Fact]
    public async Task Init_reads_the_images_that_will_train()
    {
        Draw("images/train/cats", "photos");
        Draw("images/val/cats", "photos", count: 2); // copies of training images
        var (_, proposed) = await Init("images", "--task", "class_conditional");
        var validated = await Run("validate", At("sweep.yaml"));

        Assert.Equal(10, validated.GetProperty("training").GetProperty("count").GetInt32());
        Assert.Equal($"{validated.GetProperty("training")}", $"{proposed.GetProperty("training")}");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Init_measures_a_step_if_it_gets_a_time()
    {
        Draw("images", "photos");
        var (trial, _) = await Init("images", "--images", "*", "--hours", "0.001");
        Assert.Equal(10 * trial.Checkpoint.Every, trial.Steps);
    }

    [Fact]
    public async Task Generate_reads_label_maps_as_in_training_and_refuses_16_bits()
    {
        var checkpoint = new UntrainedCheckpoint("paired")
        {
            Model = new()
            {
                Width = 2,
                Channels = 1,
                InputChannels = 3,
            },
            Dataset = new() { InputLabelMap = List(0, 1, 7), Crop = "random" },
        }.Write(At("model"));
        Draw("images", "labels", count: 2);
        var call = await Divco.RunAsync("generate", checkpoint, "--input", At("images"), "--output-dir", At("new"));
        Assert.Equal((0, ""), (call.Code, call.Error));
        var result = PngReader.Decode(File.ReadAllBytes(At("new/1.png")), TestContext.Current.CancellationToken);
        Assert.Equal((32, 18, 1), (result.Width, result.Height, result.SamplesPerPixel));

        File.WriteAllBytes(At("images/scan.png"), ImagePng.Draw(32, 18, 1, 16, (_, _, _) => 1));
        call = await Divco.RunAsync("generate", checkpoint, "--input", At("images"), "--output-dir", At("other"));
        Assert.NotEqual(0, call.Code);
        Assert.Mentions(call.Error, At("images/scan.png"), "16 bits", "docs/datasets.md");
    }

    [Theory]
    [InlineData("images: \"../*\"", "trial.dataset.images")]
    [InlineData("input: a/*, target: b/*", "trial.dataset.input")]
    [InlineData("label_map: [0, 0]", "trial.dataset.label_map")]
    [InlineData("label_map: [0, 256]", "trial.dataset.label_map")]
    [InlineData("label_map: [0, \"#ff0000\"]", "trial.dataset.label_map")]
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

    private void Draw(string folder, string kind, int count = 12)
    {
        Directory.CreateDirectory(At(folder));
        int[] labels = [0, 1, 7];
        foreach (var i in Enumerable.Range(0, count))
        {
            var png = kind switch
            {
                "grey" => ImagePng.Draw(32, 18, 1, 8, (_, x, y) => (5 * x) + y + i),
                "labels" => ImagePng.Draw(32, 18, 1, 8, (_, x, y) => labels[((x / 16) + ((y + i) / 5)) % 3]),
                "bands" => ImagePng.Draw(32, 18, 4, 8, (channel, x, y) => (20 * channel) + (5 * x) + y + i + 1),
                _ => ImagePng.Draw(32, 18, 3, 8, (channel, x, y) => (20 * channel) + (5 * x) + y + i),
            };
            File.WriteAllBytes(At($"{folder}/{i}.png"), png);
        }
    }

    private string At(string name) => Path.Combine(_folder, name);
}
