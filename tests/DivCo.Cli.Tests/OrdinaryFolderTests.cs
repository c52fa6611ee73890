using System.Diagnostics;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Tests;

/// <summary>Tests of what <c>init</c> and <c>validate</c> make of folders that nobody has prepared for divco.</summary>
public sealed class OrdinaryFolderTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Photos => _folder.File("photos");

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task Init_proposes_grey_inputs_if_both_patterns_name_the_same_photos()
    {
        Add("1.png", "2.png", "3.png", "4.png");
        var sweep = _folder.File("sweep.yaml");

        var call = await Divco.RunAsync("init", Photos, "--input", "*", "--target", "*", "--file", sweep);
        Assert.True(call.Code == 0, call.Error);
        var model = SweepDefaults.Resolve(SweepFile.Read(sweep).Resolved.Complete, []).Model;
        Assert.Equal((1, 3), (model.InputChannels, model.Channels));
    }

    [Fact]
    public async Task Init_mirrors_no_photo_and_asks_for_that_in_a_comment()
    {
        Add("1.png", "2.png");
        var sweep = _folder.File("sweep.yaml");
        await Divco.RunAsync("init", Photos, "--images", "*", "--file", sweep);
        Assert.False(SweepFile.Read(sweep).Resolved.Complete.Trial.Dataset.Flip);

        var text = await File.ReadAllTextAsync(sweep, TestContext.Current.CancellationToken);
        Assert.True(SweepFile.Parse(sweep, text.Replace("# flip", "flip")).Spec.Trial.Dataset.Flip);
    }

    [Theory]
    [InlineData("task: paired, model: {architecture: modulated_unet}", "model.input_channels: 1")]
    [InlineData("task: paired, model: {architecture: modulated_unet, input_channels: 3}", "model.input_channels: 1")]
    [InlineData("task: unpaired", "other files")]
    public async Task Equal_patterns_are_refused_if_there_is_nothing_to_learn(string settings, string fix)
    {
        Add("1.png", "2.png");
        var call = await Validate("input: '*', target: '*'", settings);
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, "dataset.target", "*", fix);
    }

    [Theory]
    [InlineData("{class}/*", 0)]
    [InlineData("{class}/*.webp", 2)]
    public async Task A_newline_in_a_name_starts_no_line(string pattern, int code)
    {
        Add("a\nforged/1.png", "a\nforged/2.png", "a\nforged/3\nforged.txt", "b/1.png", "b/2.png");
        await File.WriteAllTextAsync($"{Photos}/b/3\nforged.png", "broken", TestContext.Current.CancellationToken);

        var call = await Validate($"images: '{pattern}'", "model: {width: 1, image_size: 8}");
        Assert.True(call.Code == code, call.Error);
        Assert.Contains(@"a\nforged", call.Out + call.Error, StringComparison.Ordinal);
        Assert.DoesNotMatch(@"\n\s*forged", call.Out + call.Error);
    }

    [Theory]
    [InlineData("", "[1, 2]", 2)]
    [InlineData("validation: 0.1", "[1, 2]", 2)]
    [InlineData("images: '{a|b}/*'", "[1, 2]", 2)]
    [InlineData("hold_out: false", "[1, 2]", 2)]
    [InlineData("validation: 0.5", "[1, 2]", 0)]
    [InlineData("validation: 0", "[1, 2]", 0)]
    [InlineData("validation: 0, hold_out: false", "[1, 2]", 0)]
    [InlineData("", "[1]", 0)]
    public async Task A_search_needs_ten_validation_images_unless_it_asks_for_none(string split, string taus, int code)
    {
        Add([.. Enumerable.Range(0, 20).Select(number => $"{(number < 16 ? "a" : "b")}/{number}.png")]);
        var call = await Validate(split, $"model: {{width: 1, image_size: 8}}, parameters.tau: {taus}");
        Assert.True(call.Code == code, call.Error);
        Assert.Equal(code != 0, call.Error.Contains("dataset.validation: 0", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Each_searched_share_must_give_ten_validation_images()
    {
        Add([.. Enumerable.Range(0, 20).Select(number => $"{number}.png")]);
        var call = await Validate("", "model: {width: 1, image_size: 8}, parameters.dataset.validation: [0.5, 0.1]");
        Assert.Mentions(call.Error, "dataset.validation", "10", "gives 2");
    }

    [Theory]
    [InlineData("dataset.path: PHOTOS")]
    [InlineData("parameters.dataset.path: [PHOTOS/a, PHOTOS/b]")]
    public async Task The_spec_of_a_stored_sweep_finds_images_that_have_moved_with_it(string images)
    {
        Add("a/1.png", "a/2.png", "b/3.png", "b/4.png");
        const string Small = "model: {width: 1, image_size: 8}, batch_size: 2, dataset.validation: 0";
        var fields = $"{{dataset.name: image-folder, {Small}, {images.Replace("PHOTOS", Photos)}}}";
        var spec = SweepDraft.Empty.Change(FieldChanges.ParseMapping(fields)).Resolve().Resolved.Complete;
        var sweep = new ResultsLayout(_folder.File("results")).GetSweep("x");
        sweep.WriteSpec(spec);
        await File.WriteAllTextAsync(sweep.Summary, "{}", TestContext.Current.CancellationToken);
        new DatasetPlaces(sweep).Save(spec);

        var moved = Directory.CreateDirectory(_folder.File("moved")).FullName;
        Directory.Move(Photos, $"{moved}/photos");
        Directory.Move(_folder.File("results"), $"{moved}/results");
        var call = await Divco.RunAsync("validate", $"{moved}/results/x/spec.yaml");
        Assert.True(call.Code == 0, call.Error);
        Assert.Contains("images to train on", call.Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Test_images_are_left_out_and_a_sweep_on_all_images_says_what_it_measures_on()
    {
        Add("train/1.png", "train/2.png", "test/3.png");
        var call = await Validate("validation: 0", "model: {width: 1, image_size: 8}");
        Assert.Mentions(call.Out, "2 images to train on", "1 image of the test set", "metrics", "training images");
    }

    [Theory]
    [InlineData("images: '{class}/*'", 2)]
    [InlineData("", 2)]
    [InlineData("images: 'tea/*'", 0)]
    public async Task A_folder_with_a_name_in_Latin_1_gets_the_advice_and_leaves_its_parent_readable(
        string pattern,
        int code
    )
    {
        Add("tea/1.png", "tea/2.png");
        const string Name = @"""$(printf 'caf\351')""";
        await Shell($"cp -r tea {Name}");
        var call = await Validate(pattern, "model: {width: 1, image_size: 8}");
        await Shell($"rm -r {Name}"); // .NET can't delete it either

        Assert.True(call.Code == code, call.Error);
        Assert.Mentions(call.Out + call.Error, "UTF-8");

        async Task Shell(string command)
        {
            using var shell = Process.Start(new ProcessStartInfo("sh", ["-c", command]) { WorkingDirectory = Photos })!;
            await shell.WaitForExitAsync(TestContext.Current.CancellationToken);
        }
    }

    private Task<Divco> Validate(string patterns, string settings)
    {
        var dataset = $"{{name: image-folder, path: '{Photos}', {patterns}}}";
        return Divco.RunAsync("validate", $"{{dataset: {dataset}, {settings}, batch_size: 2, steps: 2}}");
    }

    private void Add(params string[] names)
    {
        foreach (var (number, path) in names.Select(name => Path.Combine(Photos, name)).Index())
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllBytes(
                path,
                ImagePng.Draw(8, 8, 3, 8, (channel, x, y) => number + (70 * channel) + x + (9 * y))
            );
        }
    }
}
