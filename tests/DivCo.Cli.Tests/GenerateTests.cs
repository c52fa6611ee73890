using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Tasks.Gan;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;
using SkiaSharp;

namespace DivCo.Cli.Tests;

public sealed class GenerateTests : IDisposable
{
    private static readonly JsonSerializerOptions _indented = new() { WriteIndented = true };

    private readonly TemporaryFolder _folder = new();
    private int _runs;

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task Files_are_the_same_for_any_number_of_threads_and_images()
    {
        var checkpoint = new UntrainedCheckpoint().Write(At("model"));
        var one = await Generate(checkpoint, "--condition", "all", "--count", "40", "--devices", "cpu:1");
        var three = await Generate(checkpoint, "--condition", "all", "--count", "40", "--devices", "cpu:3");
        var few = await Generate(checkpoint, "--condition", "ring", "--count", "3");

        Assert.Equal((4 * 40) + 2, one.Files.Count);
        Assert.Equal(one.Files, three.Files);
        Assert.Equal(one.Files["3-ring-0002.png"], few.Files["3-ring-0002.png"]);
        Assert.NotEqual(one.Files["3-ring-0002.png"], one.Files["3-ring-0018.png"]);
    }

    [Fact]
    public async Task Saved_latents_give_the_same_images_and_truncation_shrinks_them()
    {
        var checkpoint = new UntrainedCheckpoint().Write(At("model"));
        var drawn = await Generate(checkpoint, "--condition", "1", "--count", "20", "--seed", "5");
        var file = Path.Combine(drawn.Folder, "latents.safetensors");
        Assert.Equal(drawn.Files, (await Generate(checkpoint, "--condition", "1", "--latents", file)).Files);

        var half = await Generate(checkpoint, "--condition", "1", "--latents", file, "--truncation", "0.5");
        Assert.Equal(Latents(drawn).Select(value => value / 2), Latents(half));
        Assert.NotEqual(drawn.Files["1-square-0000.png"], half.Files["1-square-0000.png"]);

        var other = new UntrainedCheckpoint
        {
            Model = new() { Width = 2, LatentDim = 7 },
        }.Write(At("other"));
        Assert.Mentions(await Refuse(2, other, "--latents", file), "--latents", "7]", "[20, 100]");

        var bytes = File.ReadAllBytes(file);
        var header =
            """{"__metadata__": {"format": "pt"}, "z": {"shape": [20, 100], "dtype": "F32", "data_offsets": [0, 8000]}}"""u8;
        File.WriteAllBytes(
            At("foreign"),
            [.. BitConverter.GetBytes((long)header.Length), .. header, .. bytes[^8000..]]
        );
        Assert.Equal(Latents(drawn), ImageWriter.ReadLatents(At("foreign"), 100, 20).SelectMany(row => row));

        File.WriteAllBytes(file, [.. bytes[..^4], .. BitConverter.GetBytes(float.NaN)]);
        Assert.Mentions(await Refuse(2, checkpoint, "--latents", file), "--latents", "row 19", "NaN");
        File.WriteAllBytes(file, [0x93, .. "NUMPY"u8, 1, 0, .. bytes]);
        Assert.Mentions(await Refuse(2, checkpoint, "--latents", file), "--latents", ".npy", "safetensors");

        static IEnumerable<float> Latents(Result result) =>
            ImageWriter.ReadLatents(Path.Combine(result.Folder, "latents.safetensors"), 100, 20).SelectMany(row => row);
    }

    /// <summary>The product of the count and the size of an image once overflowed, and the picture was too wide.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData(32, 1, 50_000)]
    [InlineData(256, 3, 400)]
    public async Task Many_images_are_written_with_a_picture_and_an_animation(int size, int channels, int count)
    {
        var model = new ModelSpec
        {
            Width = 1,
            ImageSize = Value.ForNumber(size),
            Channels = channels,
        };
        var checkpoint = new UntrainedCheckpoint { Model = model }.Write(At("model"));
        var result = await Generate(checkpoint, "--condition", "0", "--count", $"{count}", "--latent", "walk");
        Assert.Equal(count + 3, result.Files.Count);
        Assert.InRange(SizeOf(result, "grid.png").Width, 4000, 5000);
    }

    [Theory]
    [InlineData("paired")]
    [InlineData("unpaired")]
    public async Task A_folder_gives_one_result_for_each_image_with_its_name_and_size(string task)
    {
        var checkpoint = new UntrainedCheckpoint(task).Write(At("model"));
        string[] same = ["frame_0001.png", "frame_0002.png", "城市/街.png", "grid.png"];
        Array.ForEach(same, name => WriteImage($"in/{name}", 45, 23));
        WriteImage("in/one.jpg", 1, 1);
        WriteImage("in/one.png", 32, 32);
        File.WriteAllText(At("in/notes.txt"), "no image");
        File.WriteAllText(At("in/broken.png"), "no image");

        var result = await Generate(checkpoint, "--input", At("in"), "--size", "input");
        string[] translated = ["frame_0001.png", "frame_0002.png", "grid.png.png", "城市/街.png"];
        Assert.Equivalent(
            (string[])[.. translated, "one.jpg.png", "one.png.png", "grid.png", "latents.safetensors"],
            result.Files.Keys,
            strict: true
        );
        Assert.Equal(((45, 23), (1, 1)), (SizeOf(result, "城市/街.png"), SizeOf(result, "one.jpg.png")));
        Assert.Single(translated.Select(name => result.Files[name]).Distinct());
        Assert.Equal(
            (6, 0),
            (result.Json.GetProperty("images").GetInt32(), result.Json.GetProperty("scaled").GetInt32())
        );
        Assert.Mentions($"{result.Json.GetProperty("left_out")}", "broken.png", "notes.txt");

        var scaled = await Generate(checkpoint, "--input", At("in"), "--count", "2");
        Assert.Equal(
            ((32, 32), 5),
            (SizeOf(scaled, "frame_0001-0001.png"), scaled.Json.GetProperty("scaled").GetInt32())
        );
        Assert.Equal(result.Files["one.png.png"], scaled.Files["one.png-0000.png"]);
        Assert.NotEqual(result.Files["one.png.png"], scaled.Files["one.png-0001.png"]);

        Assert.Mentions(await Refuse(1, checkpoint, "--input", At("in/broken.png")), "broken.png");
    }

    [Fact]
    public async Task Only_the_option_halves_an_input()
    {
        var checkpoint = new UntrainedCheckpoint("paired").Write(At("model"));
        Directory.CreateDirectory(At("in"));
        File.WriteAllBytes(At("in/both.png"), ImagePng.Draw(64, 32, 1, 8, (_, x, y) => x < 32 ? 0 : x + y));
        File.WriteAllBytes(At("in/right.png"), ImagePng.Draw(32, 32, 1, 8, (_, x, y) => 32 + x + y));
        var whole = await Generate(checkpoint, "--input", At("in"), "--size", "input");
        var half = await Generate(checkpoint, "--input", At("in/both.png"), "--size", "input", "--input-half", "right");
        Assert.Equal((64, 32), SizeOf(whole, "both.png"));
        Assert.Equal(whole.Files["right.png"], half.Files["both.png"]);
    }

    [Fact]
    public async Task An_image_that_cannot_fit_into_memory_is_refused_before_any_file_is_written()
    {
        var checkpoint = new UntrainedCheckpoint("paired")
        {
            Model = new() { Width = 1, LatentDim = 4096 },
        }.Write(At("model"));
        WriteImage("in/a.png", 32, 32);
        WriteImage("in/huge.png", 8000, 8000, isBlank: true);
        var refusal = await Refuse(1, checkpoint, "--input", At("in"), "--size", "input");
        Assert.Mentions(refusal, "huge.png", "8000 x 8000", "GB", "GB", "--size model");
        Assert.False(Directory.Exists(At("refused")));
    }

    [Fact]
    public async Task Options_that_do_not_fit_each_other_or_the_model_are_refused()
    {
        var checkpoint = new UntrainedCheckpoint().Write(At("model"));
        WriteImage("style.png", 32, 32);
        var errors = await Refuse(2, checkpoint, "--latents", "x", "--count", "2", "--seed", "1", "--from", "B");
        Assert.Mentions(errors, "--count", "--seed", "--from");
        Assert.Mentions(await Refuse(2, checkpoint, "--input", At("style.png")), "--input", "--condition");
        Assert.Mentions(await Refuse(2, checkpoint, "--style", At("style.png")), "--style", "bicycle_gan");
        Assert.Mentions(await Refuse(2, checkpoint, "--devices", "cuda:1,2"), "--devices", "cuda:1");

        var paired = new UntrainedCheckpoint("paired").Write(At("paired"));
        Assert.Mentions(await Refuse(2, paired, "--input", At("style.png"), "--from", "B"), "--from", "direction");
    }

    [Fact]
    public async Task A_member_that_another_build_has_put_into_a_manifest_is_ignored()
    {
        var checkpoint = new UntrainedCheckpoint().Write(At("model"));
        var file = Path.Combine(checkpoint, "manifest.json");
        var manifest = JsonNode.Parse(File.ReadAllText(file))!;
        manifest["other"] = 1;
        manifest["content_sha256"] = "";
        manifest["content_sha256"] = Convert.ToHexStringLower(SHA256.HashData(Encode()));
        File.WriteAllBytes(file, Encode());

        var generated = await Divco.RunAsync("generate", checkpoint, "--output-dir", At("generated"));
        Assert.Equal(0, generated.Code);

        byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(manifest, _indented);
    }

    [Fact]
    public void A_name_is_never_taken_for_a_position()
    {
        Assert.Throws<UsageException>(() => ConditionNames.Resolve("1", ["-1", "0.5"], 2));
        string[] numbered = ["1", "10", "2"];
        Assert.Equal([2], ConditionNames.Resolve("2", numbered, 3));
        Assert.Equal("2", ConditionNames.FileNameOf(1, "2"));
        Assert.Throws<UsageException>(() => ConditionNames.Resolve("0", numbered, 3));
        Assert.Equal([1], ConditionNames.Resolve("cat", ["Cat", "cat"], 2));
        Assert.Equal([1], ConditionNames.Resolve("1", ["cat", "dog"], 2));
        Assert.Equal([1], ConditionNames.Resolve("all", ["none", "all"], 2));
    }

    [Fact]
    public async Task A_sweep_means_its_best_trial_whose_best_checkpoint_is_mentioned_and_can_be_named()
    {
        foreach (var (step, value) in ((int, double)[])[(20, double.NaN), (40, 0.18), (60, 0.9), (90, 0.74)])
        {
            var checkpoint = new UntrainedCheckpoint { Step = step, Metrics = { ["image_distance"] = value } };
            checkpoint.Write(At("results/demo/trials/1/checkpoints"));
        }

        var sweep = new Sweep
        {
            Id = "demo",
            Spec = new SweepSpec
            {
                Goal =
                {
                    new Metric { Name = "image_distance", Direction = "minimize" },
                },
            },
            Status = new SweepStatus
            {
                Best = "demo/1",
                Trials =
                {
                    new Trial { Id = "demo/0" },
                    new Trial { Id = "demo/1" },
                },
            },
        };
        File.WriteAllText(At("results/demo/sweep.json"), ResultsJson.Write(sweep));
        string[] options = ["--results", At("results"), "--count", "1"];

        var last = await Generate("demo", options);
        var best = await Generate("demo/1@best", options);
        Assert.Equal((90, 40), (last.Json.GetProperty("step").GetInt32(), best.Json.GetProperty("step").GetInt32()));
        Assert.Mentions(last.Errors, "40", "0.18", "0.74", "demo/1@best");
        Assert.DoesNotContain("@best", best.Errors, StringComparison.Ordinal);
        Assert.Mentions((await Divco.RunAsync("get", "demo", "--results", At("results"))).Out, "demo/1@best");
    }

    [Fact]
    public async Task A_lead_within_noise_is_mentioned_for_trials_and_for_checkpoints()
    {
        foreach (var (step, value) in ((int, double)[])[(20, 0.9), (40, 0.18), (65, 0.19)])
        {
            var metrics = new Dictionary<string, double>
            {
                ["image_distance"] = value,
                ["image_distance_error"] = 0.01,
            };
            new UntrainedCheckpoint { Step = step, Metrics = metrics }.Write(At("results/demo/trials/1/checkpoints"));
        }

        var sweep = new Sweep
        {
            Id = "demo",
            Spec = new()
            {
                Goal =
                {
                    new Metric { Name = "image_distance", Direction = "minimize" },
                },
            },
            Status = new()
            {
                Best = "demo/1",
                Means = { new SeedMean { Trials = { 1, 2 } } },
                SeedTest = new() { PValue = 0.5 },
                Verdict = "within the noise",
                Trials = { Enumerable.Range(0, 3).Select(i => new Trial { Id = $"demo/{i}" }) },
            },
        };
        File.WriteAllText(At("results/demo/sweep.json"), ResultsJson.Write(sweep));

        var table = (await Divco.RunAsync("get", "demo", "--results", At("results"))).Out;
        Assert.Mentions(table, "mean of seeds", "within the noise");
        Assert.DoesNotContain("@best", table, StringComparison.Ordinal);

        var best = await Generate("demo@best", "--results", At("results"), "--count", "1");
        Assert.Equal(40, best.Json.GetProperty("step").GetInt32());
        Assert.Mentions(best.Errors, "within the noise", "tie", "step 65");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Evaluate_compares_two_folders_without_their_overviews()
    {
        string[] options = ["--condition", "all", "--count", "10"];
        var one = new UntrainedCheckpoint().Write(At("one"));
        var other = new UntrainedCheckpoint { Step = 3 }.Write(At("other"));
        var real = await Generate(one, options);
        var similar = await Generate(one, [.. options, "--seed", "1"]);
        var different = await Generate(other, options);

        var near = await Compare(similar);
        Assert.InRange(await Compare(real), 0, near / 100);
        Assert.True(near < await Compare(different));
        Assert.Equal(3, (await Divco.RunAsync("evaluate", one, "--against", "trian")).Code);
        Assert.Equal(2, (await Divco.RunAsync("evaluate", one, "--against", "train", "--real")).Code);

        async Task<double> Compare(Result images)
        {
            var call = await Divco.RunAsync(
                "evaluate",
                images.Folder,
                "--against",
                real.Folder,
                "--devices",
                "cpu:1",
                "-o",
                "json"
            );
            Assert.True(call.Code == 0, call.Error);
            var json = JsonSerializer.Deserialize<JsonElement>(call.Out);
            Assert.Equal(40, json.GetProperty("images").GetInt32());
            return json.GetProperty("figures").GetProperty("frechet_distance").GetDouble();
        }
    }

    private static (int Width, int Height) SizeOf(Result result, string name)
    {
        var bounds = SKBitmap.DecodeBounds(Path.Combine(result.Folder, name));
        return (bounds.Width, bounds.Height);
    }

    private string At(string name) => Path.Combine(_folder, name);

    private void WriteImage(string name, int width, int height, bool isBlank = false)
    {
        using var bitmap = new SKBitmap(width, height, SKColorType.Gray8, SKAlphaType.Opaque);
        bitmap.GetPixelSpan().Clear();
        new Random(1).NextBytes(isBlank ? [] : bitmap.GetPixelSpan());
        using var pixels = bitmap.PeekPixels();
        using var png = pixels.Encode(new SKPngEncoderOptions(SKPngEncoderFilterFlags.None, zLibLevel: 1))!;
        Directory.CreateDirectory(Path.GetDirectoryName(At(name))!);
        File.WriteAllBytes(At(name), png.ToArray());
    }

    private async Task<string> Refuse(int code, string checkpoint, params string[] options)
    {
        var call = await Divco.RunAsync(["generate", checkpoint, .. options, "--output-dir", At("refused")]);
        Assert.True(call.Code == code, call.Error);
        return call.Error;
    }

    private async Task<Result> Generate(string checkpoint, params string[] options)
    {
        var folder = At($"out{_runs++}");
        var call = await Divco.RunAsync(["generate", checkpoint, .. options, "--output-dir", folder, "-o", "json"]);
        Assert.True(call.Code == 0, call.Error);
        var files = Directory
            .GetFiles(folder, "*", SearchOption.AllDirectories)
            .ToDictionary(
                file => Path.GetRelativePath(folder, file),
                file => Convert.ToBase64String(File.ReadAllBytes(file))
            );
        return new Result(folder, files, JsonSerializer.Deserialize<JsonElement>(call.LastLine), call.Error);
    }

    /// <param name="Files">The content of each file, by its path in the folder.</param>
    private sealed record Result(string Folder, Dictionary<string, string> Files, JsonElement Json, string Errors);
}
