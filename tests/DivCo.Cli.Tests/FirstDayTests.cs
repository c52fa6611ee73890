using DivCo.Cli.Commands;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Cli.Tests;

/// <summary>The first commands that a new user types.</summary>
public sealed class FirstDayTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task A_script_in_the_place_of_a_sweep_file_gets_advice()
    {
        var script = Path.Combine(_folder, "train.py");
        File.WriteAllText(script, "import divco");
        Assert.Mentions((await Divco.RunAsync("validate", script)).Error, "divco.run", "train.py:CLASS");
    }

    [Fact]
    public void Every_command_is_in_one_group_of_the_help()
    {
        var root = CommandTree.Build(new Invocation(new Terminal(TextWriter.Null, TextWriter.Null, false)));
        var shown = root.Subcommands.Where(command => !command.Hidden).ToList();
        Assert.Equal(
            shown.Select(command => command.Name).Order(),
            RootHelp.Groups.SelectMany(group => group.Commands).Order()
        );
        Assert.All(shown, command => Assert.Equal(command.Name, RootHelp.Suggest(command.Name, root)));
    }

    [Fact]
    public async Task Without_a_command_the_help_is_shown()
    {
        var call = await Divco.RunAsync();
        Assert.Equal(2, call.Code);
        Assert.Matches(@"Start here:\n  init <folder> .*\n  run <file> .*\n  validate <file> ", call.Out);
        Assert.Contains("divco init FOLDER", call.Error, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("train", "divco run")]
    [InlineData("status", "divco list")]
    [InlineData("genrate", "divco generate")]
    [InlineData("xyzzy", "divco --help")]
    public async Task An_unknown_command_is_answered_with_the_one_that_was_meant(string word, string meant)
    {
        var call = await Divco.RunAsync(word, "sweep.yaml");
        Assert.Equal((2, ""), (call.Code, call.Out));
        Assert.Equal([word, meant], call.Error.Split('\'').Where((_, i) => i % 2 == 1).Take(2));
    }

    [Theory]
    [InlineData("2024")]
    [InlineData("true")]
    public void A_first_sweep_may_have_a_name_that_YAML_takes_for_something_else(string name)
    {
        var text = Write(name, name, new(DatasetKind.LabelledImages, new(), Images: 48, HeldBack: 0));
        var file = SweepFile.Parse("f", text);
        Assert.Empty(file.Errors);
        Assert.Equal((name, name), (file.Spec.Name, file.Spec.Trial.Dataset.Path));
    }

    [Theory]
    [InlineData(DatasetKind.LabelledImages, 48, 12, 32)]
    [InlineData(DatasetKind.LabelledImages, 50_000, 12, 32)]
    [InlineData(DatasetKind.LabelledImages, 20, 0, 16)]
    [InlineData(DatasetKind.ImagePairs, 9, 0, 4)]
    [InlineData(DatasetKind.ImageDomains, 2, 0, 1)]
    public void A_first_sweep_is_valid_and_its_batch_fits_the_images(
        DatasetKind kind,
        int images,
        int heldBack,
        int batch
    )
    {
        var text = Write("my-photos", "my photos: 1", new(kind, new(), images, heldBack));
        var searched = text.Replace("# parameters:", "parameters:")
            .Replace("#   ", "  ")
            .Replace("# limits", "limits")
            .Replace("# confirm", "confirm");
        var search = SweepFile.Parse("f", searched).Spec;
        HashSet<string> expected =
            search.Trial.DiversityLoss == "divco" ? ["lambda_contra", "tau", "radius"] : ["optimizers.G.lr"];
        Assert.True(search.Confirm);
        Assert.Superset(expected, search.Parameters.Keys.ToHashSet());
        foreach (var written in (string[])[text, searched])
        {
            var file = SweepFile.Parse("f", written);
            Assert.Empty(file.Errors);
            Assert.Equal(("my photos: 1", batch), (file.Spec.Trial.Dataset.Path, file.Spec.Trial.BatchSize));
            Assert.Equal(heldBack > 0, file.Spec.Trial.Evaluation is not null);
            Assert.True(file.Spec.Trial.Shards.HasData); // the weights depend on the number of shards, so the file must not rely on the default
        }
    }

    [Theory]
    [InlineData(200, "augment: true")]
    [InlineData(50_000, "augment: false", "r1: 0.02")]
    public void Few_images_are_augmented_and_many_get_a_penalty(int images, params string[] expected)
    {
        var size = TrainingSize.Choose("class_conditional", images, 32, 1, hours: 1 / 6.0, onGpu: false);
        var recipe = TrainingRecipe.Choose("class_conditional", size, TrainingRecipe.HasFewImages(size, images));
        Assert.Equal(expected, recipe.Losses.Select(line => line.Field).Skip(2));
    }

    [Fact]
    public void Pairs_get_augmentation_and_the_hinge_loss_even_if_they_are_many()
    {
        var size = TrainingSize.Choose("paired", 50_000, 256, 1, hours: 1 / 6.0, onGpu: false);
        var fields = TrainingRecipe.Choose("paired", size, hasFewImages: false).Losses.Select(line => line.Field);
        Assert.Equal(["augment: true", "adversarial: hinge"], fields.TakeLast(2));
    }

    [Fact]
    public async Task Init_writes_a_sweep_file_beside_the_folder_and_never_over_another()
    {
        var photos = Photos.Write(Path.Combine(_folder, "My Photos"));
        var file = Path.Combine(_folder, "sweep.yaml");
        string[] init = ["init", photos, "--task", "class_conditional", "--file", file];
        var call = await Divco.RunAsync(init);
        Assert.Equal((0, ""), (call.Code, call.Error));
        var spec = SweepFile.Read(file).Spec;
        Assert.Equal(("my-photos", photos), (spec.Name, spec.Trial.Dataset.Path));
        Assert.Contains("path: \"My Photos\"", System.IO.File.ReadAllText(file), StringComparison.Ordinal);
        Assert.Contains("already exists", (await Divco.RunAsync(init)).Error, StringComparison.Ordinal);
        Assert.Equal(3, (await Divco.RunAsync("init", Path.Combine(_folder, "nowhere"))).Code);
    }

    [Theory]
    [InlineData("fid", "did you mean frechet_distance? It needs evaluation: {} below trial")]
    [InlineData("loss", "did you mean loss_g?")]
    public void A_metric_is_found_by_the_name_it_has_elsewhere(string metric, string answer)
    {
        var text = $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: x}}\nspec: {{goal: {metric}}}";
        Assert.Contains(answer, Assert.Single(SweepFile.Parse("f", text).Errors).Description, StringComparison.Ordinal);
    }

    private static string Write(string name, string path, FolderSurvey survey)
    {
        var size = TrainingSize.Choose(DatasetKinds.TaskOf(survey.Kind), survey.Images, 32, 1, hours: 1, onGpu: false);
        var proposal = new ImageProposal(path, survey, size, new([], []), HasGpus: false)
        {
            HasFewImages = TrainingRecipe.HasFewImages(size, survey.Images),
        };
        return FirstSweep.Write(name, path, proposal);
    }
}
